import os
import threading
from types import SimpleNamespace

import httpx
import pytest
from beds import Bed, add, credit, install, opened
from databases import VARIABLES, server_at

from handfast import (
    AsyncHandfast,
    AsyncParticipant,
    Branches,
    Emit,
    Event,
    Handfast,
    HandfastError,
    Incoming,
    NewEvent,
    Participant,
    Refused,
    json,
)
from handfast._db.connection import finish, resolved
from handfast.barrier import BarrierError
from handfast.participant import BadMessage, Reply

pytestmark = pytest.mark.anyio

# The tests of the other SDKs expect the same key and stored form for this event.
PLACED = {"specversion": "1.0", "id": "ö-1", "source": "/shop", "type": "Placed"}
PLACED |= {"correlationid": "order-1", "data": "{{text}}"}
GID = "event-3a416b7844af9b5ec045e69c10d3f797"


class Service:
    """A participant whose work adds 1 to the credit, blocking or for asyncio."""

    def __init__(self, bed):
        self.bed, self.clients = bed, []

    def at(self, url, **options):
        kinds = (AsyncHandfast, AsyncParticipant) if self.bed.is_async else (Handfast, Participant)
        self.clients.append(kinds[0](url, timeout=5))
        return kinds[1](self.clients[-1], "payment", self.bed.source, **options)

    def work(self, then):
        async def work(event, db):
            await add(db, 1)
            return then(event)

        return work if self.bed.is_async else lambda event, db: finish(work(event, db))

    def works(self):
        return credit(self.bed.database) - 1000


@pytest.fixture(params=["sqlite-driver", "postgres-async_session"])
async def service(request, tmp_path):
    kind, library = request.param.split("-")
    with opened(kind, tmp_path) as database:
        service = Service(Bed(database, library))
        yield service
        for client in service.clients:
            await resolved(client.close())


def paid(event):
    return [Emit("pay-1", "Paid", event.data)]


def refuse(_):
    raise Refused({"why": "no"})


async def test_events_that_were_committed_but_not_published_are_published_once(
    service, hf, handfast_node, recorder
):
    hf.events.append(NewEvent("order-1", "Placed", 7, id="p-1"))
    placed = Incoming.of(next(hf.events.read()))
    recorder.answer = lambda _: (401, {"code": "unauthorized", "title": "", "detail": ""})
    with pytest.raises(HandfastError):
        await resolved(service.at(recorder.url).handle(placed, service.work(paid)))
    assert (service.works(), hf.events.last_position()) == (1, 1)

    # The second event ends the worker, and emits nothing.
    hf.events.append(NewEvent("order-1", "Placed"))
    payment, stop = service.at(handfast_node.url), threading.Event()
    await resolved(payment.create_group(types=["Placed"]))
    # With any other settings than the group's, this would be refused.
    hf.group("payment").create(types=["Placed"], stop_loops=True)
    await resolved(payment.run(service.work(lambda _: stop.set()), stop=stop))
    await resolved(payment.handle(placed, service.work(refuse)))
    [event] = hf.events.read(types=["Paid"])
    assert (service.works(), event.stream, event.data) == (2, "pay-1", 7)
    assert event.metadata == {"causationid": "p-1", "correlationid": "p-1", "source": "payment"}
    assert Incoming.of(event).correlationid == "p-1"


@pytest.mark.parametrize("library", ["session", "async_session"])
async def test_an_outage_of_the_database_uses_up_no_attempts(
    postgres, library, hf, handfast_node, caplog
):
    install(postgres)
    server = server_at("postgres", os.environ[VARIABLES["postgres"]].split(",")[0])
    service = Service(Bed(postgres, library))
    payment = service.at(handfast_node.url)

    def allow_connections(value):
        server.run(f"ALTER DATABASE {postgres.name} ALLOW_CONNECTIONS {value}")

    def parked():
        return httpx.get(f"{handfast_node.url}/v1/groups/payment").json()["parked"]

    async def parked_after_run(is_set, then):
        caplog.clear()
        await resolved(payment.run(service.work(then), stop=SimpleNamespace(is_set=is_set)))
        return parked()

    await resolved(payment.create_group(types=["Placed"], retry={"attempts": 1}))
    hf.events.append(NewEvent("order-1", "Placed"))
    allow_connections(False)
    try:
        assert await parked_after_run(lambda: bool(caplog.records), paid) == 0
        assert "waits for its database" in caplog.text

        def end_outage_and_stop_when_paid():
            allow_connections(bool(caplog.records))
            return hf.events.last_position() == 2

        assert await parked_after_run(end_outage_and_stop_when_paid, paid) == 0
    finally:
        allow_connections(True)
    assert service.works() == 1

    # While the database responds, an error still counts.
    hf.events.append(NewEvent("order-2", "Placed"))
    assert await parked_after_run(lambda: bool(caplog.records), lambda _: 1 / 0) == 1
    await resolved(service.clients[0].close())


async def test_a_broker_gets_the_same_deliveries_each_time(service, recorder):
    recorder.answer = lambda _: (200, {"gid": GID, "outcome": "committed"})
    payment = service.at(recorder.url, publish_to=("bus", "payments"))
    placed = Incoming.read(json.dumps(PLACED))
    for then, error in [
        (refuse, BarrierError),
        (lambda _: [Emit("", "Paid")], ValueError),
        (lambda _: [Emit("a", "Paid", "x" * 59_950)], ValueError),
        (lambda _: [Emit("a", "Paid")] * 65, ValueError),
    ]:
        with pytest.raises(error):
            await resolved(payment.handle(placed, service.work(then)))
    assert (service.works(), recorder.requests) == (0, [])
    for _ in range(2):
        await resolved(payment.handle(placed, service.work(paid)))

    key = f"gid = '{GID}' AND branch = 'payment'"
    [[stored]] = service.bed.database.run(f"SELECT begun_answer FROM handfast_barrier WHERE {key}")
    assert (service.works(), stored) == (1, b'[{"stream":"pay-1","type":"Paid","data":"{{text}}"}]')
    message = {
        "to": "payments",
        "type": "{{input.events.0.type}}",
        "subject": "{{input.events.0.stream}}",
        "data": "{{input.events.0.data}}",
        "causationid": "{{input.causationid}}",
        "correlationid": "{{input.correlationid}}",
    }
    branch = {"name": "0", "resource": "bus", "kind": "deliver", "order_key": "pay-1"}
    input = {"causationid": "ö-1", "correlationid": "order-1", "events": json.loads(stored)}
    sent = {"gid": GID, "input": input, "branches": [{**branch, "message": message}]}
    assert [request.body for request in recorder.requests] == [sent, sent]


async def test_a_command_is_done_once_and_not_after_its_undo(service, recorder):
    payment = service.at(recorder.url)

    def copied(gid, call):
        return {"handfast-transaction": gid, "handfast-branch": "b", "handfast-call": call}

    async def send(gid, call, then):
        more = {"Handfast-Attempt": 1, "Handfast-Reply-To": b"replies", "Idempotency-Key": "k"}
        command = Incoming.read(json.dumps(PLACED), copied(gid, call) | more)
        return await resolved(payment.answer(command, service.work(then)))

    for then in (lambda _: 1, refuse):
        assert await send("a", "do", then) == Reply("replies", copied("a", "do"), b"1")
    refused = copied("b", "do") | {"handfast-answer": "refused"}
    assert await send("b", "do", refuse) == Reply("replies", refused, b'{"why":"no"}')
    assert await send("c", "undo", refuse) == Reply("replies", copied("c", "undo"), b"")
    assert await send("c", "do", lambda _: 1) is None
    assert service.works() == 1


def test_messages_are_read_in_both_modes_and_need_an_identity():
    body = json.dumps(PLACED).encode()
    headers = [("ce-specversion", "1.0"), ("CE-ID", "%C3%B6-1"), ("ce_source", b"/shop")]
    headers += [("cloudEvents:type", "Placed"), ("cloudEvents_correlationid", "order-1")]
    event = Incoming("/shop", "ö-1", "Placed", "{{text}}", correlationid="order-1")
    assert Incoming.read(b'"{{text}}"', headers) == Incoming.read(body) == event
    assert (
        Incoming.read(body, [*headers, ("Content-Type", "application/cloudevents+json")]) == event
    )
    for name in ("specversion", "id", "source", "type"):
        with pytest.raises(BadMessage, match=f"no `{name}`"):
            Incoming.read(json.dumps(PLACED | {name: ""}))
    for end in range(len(body)):
        with pytest.raises(BadMessage):
            Incoming.read(body[:end])
    plain = Incoming.of(Event(position=7, stream="a", version=1, at_ms=9, type="Placed"))
    assert (plain.source, plain.id, plain.subject) == ("stored:9", "7", "a")


def test_the_body_of_a_command_is_its_data():
    command = {"type": "Charge", "to": "payments"}
    [step] = Branches().step("pay", "bus", {"message": command}, body=7)
    assert step["do"] == {"message": command | {"data": 7}}
