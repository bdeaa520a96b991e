"""An application starts and serves while its node is down."""

import asyncio
import logging
import socket
import threading
from types import SimpleNamespace

import httpx
import pytest
from flask import Flask
from libraries import done
from recorder import eventually

from handfast import (
    AsyncHandfast,
    BadRequest,
    Branches,
    Handfast,
    NewEvent,
    ReadModel,
    Saga,
    Unknown,
    Unreachable,
)
from handfast._io import Fault, ReceivedResponse
from handfast._link import outage
from handfast.flask import Steps

pytestmark = pytest.mark.anyio
clients = pytest.mark.parametrize("client", [Handfast, AsyncHandfast])


@pytest.fixture
def handfast_resources(recorder):
    return {"shop": f"service+{recorder.url}"}


@pytest.fixture
def node(handfast_node):
    return handfast_node


@pytest.fixture
def closed_url():
    """The port is held, so that no other program can take it, but nothing listens."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{held.getsockname()[1]}"


@pytest.fixture
def clock(monkeypatch):
    """The time between two trials passes only when the test says so."""
    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    monkeypatch.setattr(outage, "time", clock)
    return clock


def saga_with(step, **options):
    saga = Saga("order", version=1, **options)
    saga.external(lambda: 7, name=step)
    return saga


def steps_with(saga):
    steps = Steps(lambda: None, secret=False)
    steps.mount(Flask(__name__), saga)
    return steps


async def register(steps, hf):
    return await done(steps.register(hf) if isinstance(hf, Handfast) else steps.register_async(hf))


def logged(caplog, level):
    return [one.getMessage() for one in caplog.records if one.levelno == level]


def is_stored(node):
    return httpx.get(f"{node.url}/v1/sagas/order", trust_env=False).is_success


def attempts_of(hf, before=lambda _: None):
    """Lists the client's attempts. `before` gets each one's number, and may replace its result."""
    attempts, exchange = [], hf._link.io.exchange

    async def counted(request, within):
        attempts.append(request)
        return before(len(attempts)) or await exchange(request, within)

    hf._link.io.exchange = counted
    return attempts


def test_a_start_can_insist_on_the_node(closed_url):
    with Handfast(closed_url, timeout=0, start_without_node=False) as hf:
        steps = steps_with(saga_with("a", resource="shop"))
        for start in (hf.worker(saga_with("a")).start, hf.group("g").create):
            with pytest.raises(Unreachable):
                start()
        with pytest.raises(Unreachable):
            steps.register(hf)


@clients
async def test_a_worker_starts_without_the_node_and_connects_later(client, node, caplog):
    node.kill()
    hf, saga = client(node.url), saga_with("a")
    worker = hf.worker(saga)
    await done(worker.start())
    assert worker.is_healthy()
    node.start()
    eventually(lambda: is_stored(node))
    assert (await done(hf.run_saga(saga))).output("a") == 7
    await done(worker.stop())
    await done(hf.close())
    assert sum("waits for the node" in one for one in logged(caplog, logging.WARNING)) == 1


def test_a_worker_that_has_never_connected_stops(closed_url):
    hf = Handfast(closed_url, fail_fast=True)
    with hf, hf.worker(saga_with("a")) as worker:
        assert worker.is_healthy()
    assert not worker.is_healthy()


def test_refusals_are_loud_at_the_start_and_later(node, caplog):
    with Handfast(node.url) as hf:
        hf.apply_saga({"name": "order", "version": 1, "branches": [*Branches().wait("w", delay=1)]})
        hf.group("g").create(types=["A"])
        steps = steps_with(saga_with("a", resource="shop"))
        with pytest.raises(BadRequest):
            hf.worker(saga_with("a")).start()
        with pytest.raises(BadRequest):
            steps.register(hf)

        node.kill()
        worker = hf.worker(saga_with("a"))
        worker.start()
        steps.register(hf)
        hf.group("g").create(types=["B"])
        node.start()
        eventually(lambda: not worker.is_healthy() and not steps.is_healthy())
        with pytest.raises(BadRequest, match="saga_version_taken"):
            worker.stop()
        with pytest.raises(BadRequest):
            hf.group("g").run(print)
        eventually(lambda: len(logged(caplog, logging.ERROR)) == 3)


@clients
async def test_served_sagas_and_groups_are_stored_when_the_node_is_up(client, node):
    node.kill()
    hf = client(node.url)
    steps = steps_with(saga_with("a", resource="shop"))
    assert await register(steps, hf) == []
    await done(hf.group("g").create(types=["A"], start="start"))
    assert steps.is_healthy()
    stop = threading.Event()

    async def handle(_):
        stop.set()

    if client is Handfast:
        running = asyncio.to_thread(hf.group("g").run, lambda _: stop.set(), stop=stop)
    else:
        running = hf.group("g").run(handle, stop=stop)
    consumer = asyncio.create_task(running)
    await asyncio.to_thread(node.start)
    await done(hf.events.append(NewEvent("s", "A")))
    await consumer
    eventually(lambda: is_stored(node))
    assert steps.is_healthy()
    await done(hf.close())


def test_closing_the_client_gives_up_its_start(closed_url, caplog):
    with Handfast(closed_url) as hf:
        hf.group("g").create()
    assert "given up" in logged(caplog, logging.WARNING)[-1]


def test_consumers_wait_without_the_option_and_log_once(closed_url, postgres, caplog):
    with Handfast(closed_url, timeout=0) as hf:
        attempts = attempts_of(hf)
        stop = SimpleNamespace(is_set=lambda: len(attempts) >= 4)
        hf.group("g").run(print, stop=stop)
        attempts.clear()
        ReadModel(hf, "model", postgres.connect, print).run(stop)
    waiting = [one.partition(" waits for the node")[0] for one in logged(caplog, logging.WARNING)]
    assert waiting == ["the group `g`", "the read model `model`"]
    assert logged(caplog, logging.ERROR) == []


@clients
async def test_calls_fail_at_once_until_a_trial_gets_a_response(client, node, clock):
    node.kill()
    hf = client(node.url, fail_fast=True)
    attempts = attempts_of(hf)

    async def enter(block):
        await (done(block.__enter__()) if client is Handfast else block.__aenter__())

    calls = [
        lambda: hf.start_saga("s"),
        lambda: hf.events.append(NewEvent("s", "A")),
        lambda: enter(hf.lock("l")),
        lambda: enter(hf.transaction()),
    ]
    for trials in (1, 2):
        for call in calls:
            with pytest.raises(Unreachable):
                await done(call())
        assert len(attempts) == trials
        clock.now += 1
    node.start()
    for _ in range(2):
        await done(hf.events.append(NewEvent("s", "A")))
    await done(hf.close())


def test_a_standby_that_responds_is_no_outage(closed_url, node, clock):
    with Handfast(f"{closed_url},{node.url}", fail_fast=True) as hf:
        for _ in range(2):
            hf.events.append(NewEvent("s", "A"))


def test_a_call_that_may_have_arrived_keeps_its_retries_and_its_doubt(closed_url, clock):
    with Handfast(closed_url, fail_fast=True, timeout=0.5) as hf:
        attempts_of(hf, lambda number: Fault("lost") if number == 1 else None)
        with pytest.raises(Unknown):
            hf.start_saga("s")
        refused = Fault("refused", sent=False)
        clock.now += 1
        hf._link.timeout = 60
        response = ReceivedResponse(200, {}, b"{}")
        results = iter([Fault("lost"), refused, refused, response])
        attempts_of(hf, lambda _: next(results))
        assert hf.signal("g", "paid") == {}


def test_a_commit_keeps_its_retries(node, clock):
    with Handfast(node.url, fail_fast=True, timeout=60) as hf:
        with hf.transaction() as tx:
            tx.deliver("shop", "Paid")
            attempts_of(hf, lambda number: Fault("refused", sent=False) if number < 4 else None)
            with pytest.raises(Unreachable):
                hf.get(tx.gid)
        assert tx.outcome == "committed"
