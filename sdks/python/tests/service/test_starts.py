"""Sagas that start with a commit, and definitions that change."""

import contextlib
import uuid
from dataclasses import dataclass, field
from decimal import Decimal

import flask
import pytest
from beds import Sqlite, install
from libraries import done, over
from recorder import ended

from handfast import Aborted, BadRequest, Handfast, NewEvent, NotFound, Saga, Template
from handfast.flask import Steps
from handfast.testing import Node

TEXT = "{{input.x}} {{{ \\"
NUMBER = 1234567890123456789


@dataclass
class Booking:
    note: str
    number: int = NUMBER
    price: Decimal = Decimal("9.90")
    extra: dict[str, str] = field(default_factory=dict)


def booking_saga(seen, timeout=5, **options):
    saga = Saga("booking", version=1, input=Booking, **options)
    saga.external(lambda input: seen.append(input), name="book", timeout=timeout)
    return saga


@pytest.mark.anyio
@over([("postgres", "async_session"), ("mysql", "session")])
@pytest.mark.parametrize("block", ["joined", "outbox"])
async def test_a_run_starts_if_and_only_if_the_row_commits(app, block):
    with Handfast(app.node.url) as hf:
        hf.apply_saga(booking_saga([]).definition())
        for commits in (False, True):
            app.gid = uuid.uuid4().hex
            with contextlib.suppress(KeyError):
                async with getattr(app, block)() as tx:
                    await app.insert()
                    await done(tx.start_saga("booking", {"note": ""}, f"b{app.gid}"))
                    with contextlib.suppress(KeyError):
                        async with app.savepoint():
                            await done(tx.start_saga("booking", {"note": ""}, f"b{app.gid}-lost"))
                            raise KeyError
                    if not commits:
                        raise KeyError
            app.ended()
            runs = list(hf.list_runs(prefix=f"b{app.gid}"))
            assert (app.has(), len(runs)) == (commits, commits)


@pytest.mark.parametrize("resource", [None, "shop"])
def test_both_calls_find_one_run_with_the_same_input(handfast_sagas, tmp_path, resource):
    seen = []
    served = booking = booking_saga(seen, resource=resource)
    if resource:
        install(database := Sqlite(tmp_path / "db"))
        served = Steps(database.connect, secret=False)
        served.mount(flask.Flask(__name__), booking)
    given = Booking(TEXT, extra={TEXT: TEXT})
    with Handfast(handfast_sagas(served).node.url) as hf:
        with hf.transaction("a") as tx:
            tx.start_saga(booking, given, "b-1", labels={"who": TEXT, "none": None})
            with hf.join(tx.headers()) as called:
                called.start_saga(booking, given, "b-2")
            tx.joined(called.response_headers)
        ended(hf, "a")
        assert hf.wait("b-1").transaction["labels"] == {"who": TEXT}
        hf.run_saga(booking, given, "b-2")
    assert seen == [given, given]


def test_one_saga_starts_the_next(hf):
    seen = []
    booking = booking_saga(seen)
    order = Saga("order", version=1)
    order.external(lambda: TEXT, name="pay")
    order.start_saga(booking, {"note": Template("{{pay}}")}, Template("b-{{gid}}"))
    with hf.worker(order, booking):
        ended(hf, hf.run_saga(order, {}, "a").gid)
        hf.wait("b-a")
    assert seen == [Booking(TEXT)]


def test_a_wrong_start_aborts_although_it_is_caught(hf):
    for start, error, cure in [
        (lambda tx: tx.start_saga("absent", {}, "b"), NotFound, "no_such_saga"),
        (lambda tx: tx.start_saga("a", {}), TypeError, "`gid`"),
        (lambda tx: tx.start_saga("a", {}, "b", wait="none"), TypeError, "remove `wait`"),
        (lambda tx: tx.start_saga(booking_saga([]), Booking(1), "b"), BadRequest, "bad_input"),
    ]:
        with pytest.raises(Aborted), hf.transaction() as tx, pytest.raises(error, match=cure):
            start(tx)


def test_a_development_node_replaces_a_changed_version(caplog):
    class Development(Node):
        def _launch(self):
            self._command.append("--dev")
            super()._launch()

    with Development() as node, Handfast(node.url) as hf:
        for timeout in (5, 6, 6):
            with hf.worker(booking_saga([], timeout)):
                pass
    assert caplog.text.count(": replaced: ") == 1


def test_a_normal_node_names_the_flag(hf):
    hf.apply_saga(booking_saga([]).definition())
    with pytest.raises(BadRequest, match="serve --dev"):
        hf.worker(booking_saga([], 6)).start()


def recording_saga(version, type="Booked", **event):
    saga = Saga("record", version=version)
    saga.external(lambda: 1, name="book", compensation="easy")
    saga.events(
        "record", [NewEvent("bookings", type, {"gid": Template("{{gid}}")}, **event).wire()]
    )
    return saga


def test_each_run_has_its_own_event_id_and_a_stored_one_still_registers(hf, caplog):
    # Version 0.4.0 has stored the generated id as if it were given. The node no longer takes a
    # constant one for a new version.
    hf.apply_saga(recording_saga(1, id=Template("stored-{{gid}}")).definition())
    old, new = recording_saga(1), recording_saga(2)
    with hf.worker(old, new):
        for saga, gid in [(old, "a"), (new, "b"), (new, "c")]:
            ended(hf, hf.run_saga(saga, gid=gid).gid)
    ids = [event.id for event in hf.events.read()]
    assert (ids[0], len({*ids})) == ("stored-a", 3)
    assert "`record@1` is stored with one event id" in caplog.text
    with pytest.raises(BadRequest, match=r"differs at `branches\.record\.events\.0\.type`"):
        hf.worker(recording_saga(1, "Changed")).start()
