# ruff: noqa: F401, F811
import asyncio
import dataclasses
import json
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path

import httpx
import pytest
from beds import add, any_database, bed, credit, install

from handfast import AsyncHandfast, AsyncReadModel, BadRequest, Handfast, NotFound, ReadModel
from handfast._db.connection import finish, resolved
from handfast.events import Appended, Event, NewEvent
from handfast.groups import Settings
from handfast.read_model import Mismatch
from handfast.testing import Node


def numbered(count, streams="a"):
    return [NewEvent(streams[n % len(streams)], "Added", n) for n in range(count)]


def test_the_types_are_those_of_the_api():
    api = json.loads((Path(__file__).parents[4] / "docs/openapi.json").read_text())
    schemas = api["components"]["schemas"]
    for kind, name in [
        (NewEvent, "NewEvent"),
        (Event, "StoredEvent"),
        (Appended, "AppendedEvents"),
    ]:
        fields = {field.name for field in dataclasses.fields(kind)}
        assert fields == schemas[name]["properties"].keys()
    names = Settings.__annotations__.keys() ^ {"start", "from"}
    assert names == schemas["GroupSettings"]["properties"].keys()


def test_append_and_read(hf):
    data = {"big": 2**70, "exact": Decimal("0.10000000000000000001")}
    paid = NewEvent("order/1", "Paid, twice", data, tags=["card:7"])
    assert hf.events.append(paid, expect="none") == Appended(1, {"order/1": 1})
    assert hf.events.append(paid, expect="none").repeated
    with pytest.raises(BadRequest, match="events_conflict"):
        hf.events.append(NewEvent("order/1", "Paid"), expect="none")
    hf.events.append(NewEvent("order/10", "Paid"))
    for which in [{"stream": "order/1"}, {"types": ["Paid, twice"]}, {"tags": ["card:7"]}]:
        assert [event.data for event in hf.events.read(**which)] == [data]
    assert [event.id for event in hf.events.read_stream("order/1")] == [paid.id]
    assert list(hf.events.read_stream("absent")) == []
    with pytest.raises(TypeError, match="`type`"):
        hf.events.read(type="Paid")


def test_reading_crosses_pages_and_ends_while_others_append(hf):
    hf.events.append(*numbered(1000))
    hf.events.append(*numbered(5))
    for count, events in [(1005, hf.events.read()), (1006, hf.events.read_stream("a"))]:
        first = next(events)
        hf.events.append(*numbered(1))
        assert [event.version for event in [first, *events]] == list(range(1, count + 1))


def test_a_follower_resumes_after_a_kill(hf, handfast_node):
    hf.events.append(*numbered(2))
    events = Handfast(handfast_node.url, timeout=0).events.follow(after=1, stream="a")
    assert next(events).position == 2
    handfast_node.kill()
    with ThreadPoolExecutor(1) as thread:
        following = thread.submit(next, events)
        handfast_node.start()
        hf.events.append(*numbered(2, "ba"))
        assert following.result(30).position == 4


@pytest.mark.parametrize("parallel", [1, 4])
def test_a_group_keeps_the_order_of_keys_through_failures(hf, parallel):
    hf.events.append(*numbered(30, "abc"))
    group, stop, failed, seen = hf.group("billing"), threading.Event(), set(), []
    with pytest.raises(NotFound):
        group.run(print)
    group.create(types=["Added"], start="start", retry={"first_ms": 1})

    def handle(event):
        if event.data % 7 == 0 and event.data not in failed:
            failed.add(event.data)
            raise IndexError
        seen.append(event.data)
        if len(seen) == 30:
            stop.set()

    group.run(handle, stop=stop, parallel=parallel)
    assert sorted(seen, key=lambda n: n % 3) == sorted(range(30), key=lambda n: n % 3)


@pytest.mark.anyio
async def test_a_worker_keeps_its_lease_and_returns_what_is_left(handfast_node):
    async with AsyncHandfast(handfast_node.url) as hf:
        await hf.events.append(*numbered(2))
        assert [event.data async for event in hf.events.read()] == [0, 1]
        group, stop, seen = hf.group("billing"), asyncio.Event(), []
        await group.create()

        async def take(wait_ms):
            body = {"worker": "other", "wait_ms": wait_ms}
            taken = await hf._link.json(
                "POST", "/v1/groups/billing:take", body, node_wait_seconds=5
            )
            return [each["event"]["data"] for each in taken.get("events", [])]

        async def slow(event):
            seen.append((event.data, await take(2500)))
            stop.set()

        await group.run(slow, stop=stop, lease=2)
        assert (seen, await take(0)) == ([(0, [])], [1])


@pytest.fixture(scope="module")
def ten():
    with Node() as node, Handfast(node.url) as hf:
        hf.events.append(*numbered(10), NewEvent("b", "Added", 500))
        yield node.url


@pytest.mark.anyio
async def test_a_read_model_applies_each_event_once(bed, ten):
    bad = {5}

    async def apply(event, db):
        await add(db, event.data)
        if event.data in bad:
            raise KeyError

    def model():
        if bed.is_async:
            return AsyncReadModel(AsyncHandfast(ten), "sums", bed.source, apply, stream="a")
        return ReadModel(
            Handfast(ten), "sums", bed.source, lambda *a: finish(apply(*a)), stream="a"
        )

    failing = model()
    for _ in range(5):
        with pytest.raises(KeyError):
            await resolved(failing.catch_up())
    assert credit(bed.database) == 1010
    bad.clear()
    for each in (model(), failing):
        assert await resolved(each.catch_up()) == 11
    assert credit(bed.database) == 1045


@pytest.mark.parametrize("end", ["commit", "rollback"])
def test_a_read_model_cannot_end_its_transaction(postgres, ten, end):
    def apply(event, db):
        finish(add(db, 1))
        getattr(db, end)()

    install(postgres)
    with pytest.raises(RuntimeError, match="instead of"):
        ReadModel(Handfast(ten), "sums", postgres.connect, apply).catch_up()
    assert credit(postgres) == 1000


def test_processes_share_a_read_model(any_database, hf):
    stop = threading.Event()

    def apply(event, db):
        finish(add(db, 1))
        if event.position == 40:
            stop.set()

    def model():
        return ReadModel(hf, "sums", any_database.connect, apply)

    with ThreadPoolExecutor(3) as threads:
        runs = [threads.submit(model().run, stop) for _ in range(3)]
        for event in numbered(40):
            hf.events.append(event)
        was_reached = stop.wait(30)
        stop.set()
    assert was_reached and [run.result() for run in runs] == [None] * 3
    assert credit(any_database) == 1040
    any_database.run("UPDATE handfast_projection SET position = 41")
    with pytest.raises(Mismatch, match="another event store"):
        model().run()


def test_a_read_model_stops_if_the_store_has_lost_its_events(postgres):
    install(postgres)
    with Node() as node:
        hf, data, copy = Handfast(node.url), node.directory / "data", node.directory / "copy"
        model = ReadModel(hf, "sums", postgres.connect, lambda _, db: finish(add(db, 1)))
        hf.events.append(*numbered(1))
        node.kill()
        shutil.copytree(data, copy)
        node.start()
        hf.events.append(*numbered(1))
        model.catch_up()
        node.kill()
        shutil.rmtree(data)
        copy.rename(data)
        (data / "accept-loss").touch()
        node.start()
        hf.events.append(*numbered(2))
        for go_on in [model.catch_up, model.run]:
            with pytest.raises(Mismatch, match=r"position 2 was lost .* build it anew"):
                go_on()
        assert "was lost" in httpx.get(f"{node.url}/v1/projections", trust_env=False).text
    assert credit(postgres) == 1002
