"""A worker's renewing process, signals, probes, waits and database connections."""

import asyncio
import contextlib
import ctypes
import itertools
import os
import pickle
import queue
import signal
import socket
import sys
import threading
from pathlib import Path

import httpx
import psycopg_pool
import pytest
import sqlalchemy
from beds import add, credit, opened, source_of
from recorder import ended, eventually
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import scoped_session, sessionmaker
from test_worker_crashes import running

from handfast import BadRequest, Branches, Cancelled, Handfast, Paused, Saga, Unknown
from handfast._db.connection import adapt, finish
from handfast._workers.signals import StopSignals
from handfast.testing import Node

PATIENCE = 60
LEASE_MS = 5000
_numbers = itertools.count()

WEB_SERVER = """
import asyncio, uvicorn
from handfast import AsyncHandfast, Saga

saga = Saga("web", version=1)
saga.external(lambda: None, name="step")

async def app(scope, receive, send):
    await receive()
    worker = AsyncHandfast().worker(saga)
    working = asyncio.create_task(worker.run())
    await send({"type": "lifespan.startup.complete"})
    while not (server.started and worker.is_healthy()):
        await asyncio.sleep(0.01)
    print("both run", flush=True)
    await receive()
    await working
    print("both have stopped", flush=True)
    await send({"type": "lifespan.shutdown.complete"})

server = uvicorn.Server(uvicorn.Config(app, host="127.0.0.1", port=0))
server.run()
"""
FORKED_WORKER = """
import os, time
from handfast import Handfast, Saga

saga = Saga("forked", version=1)
saga.external(lambda: None, name="step")
worker = Handfast().worker(saga)
worker.start()
if fork := os.fork():
    print(fork, worker._dispatcher._renewer._process.pid, flush=True)
    os._exit(0)
time.sleep(600)
"""
DJANGO_WORKER = """
import asyncio, django, itertools, threading
from types import SimpleNamespace
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connection
from handfast import AsyncHandfast, Handfast, NewEvent, Saga

settings.configure(DATABASES={"default": DATABASE | {"CONN_MAX_AGE": None}})
django.setup()
saga, retry = Saga("django", version=1), {"attempts": 2, "first_ms": 1}

def query(call):
    value = "pg_terminate_backend(pg_backend_pid())" if call.attempt == 1 else "1"
    connection.cursor().execute(f"SELECT {value}")

saga.transaction(query, retry=retry, compensation="easy")
saga.external(query, name="external", retry=retry, compensation="easy")

@saga.external(retry=retry)
async def awaited(call):
    await sync_to_async(query)(call)

with Handfast().worker(saga, database="default", concurrency=1):
    Handfast().run_saga(saga)

def consumer(name):
    Handfast().events.append(NewEvent(name, name))
    Handfast().group(name).create(types=[name], retry={"first_ms": 1})
    stop, attempts = threading.Event(), itertools.count(1)

    def handle(_):
        call = SimpleNamespace(attempt=next(attempts))
        if call.attempt == 2:
            stop.set()
        query(call)
        handled.append(name)

    return handle, stop

handled = []
handle, stop = consumer("blocking")
Handfast().group("blocking").run(handle, stop=stop)
handle, stop = consumer("awaited")
asyncio.run(AsyncHandfast().group("awaited").run(sync_to_async(handle), stop=stop))
assert handled == ["blocking", "awaited"], handled
"""


@pytest.fixture(scope="module")
def node():
    settings = {"resources.short.lease_ms": LEASE_MS}
    with Node({"short": "worker:"}, settings) as node:
        yield node


@pytest.fixture
def hf(node):
    with Handfast(node.url, timeout=PATIENCE) as hf:
        yield hf


@pytest.fixture
def saga():
    return Saga(f"saga-{next(_numbers)}", version=1)


def test_a_worker_without_its_renewing_process_warns_and_logs_a_loss(hf, monkeypatch, caplog):
    saga, calls = Saga("frozen", version=1, workers="short"), itertools.count()

    @saga.external
    def render():
        if next(calls) == 0:
            ctypes.PyDLL(None).poll(None, 0, LEASE_MS)

    monkeypatch.setattr(sys, "frozen", True, raising=False)
    with hf.worker(saga):
        gid = hf.run_saga(saga).gid
    warning, loss = [one for one in caplog.records if "`lease_ms`" in one.message][:2]
    assert "cannot start" in warning.message
    assert "lost its lease" in loss.message
    assert (loss.gid, loss.step) == (gid, "render")


def test_a_worker_outlives_its_renewing_process(hf, saga, caplog):
    saga.external(lambda: None, name="step")
    with hf.worker(saga) as worker:
        process = worker._dispatcher._renewer._process
        process.kill()
        process.wait()
        hf.run_saga(saga)
        hf.run_saga(saga)
    assert caplog.text.count("leases has ended") == 1


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_the_renewing_process_ends_with_its_worker_although_a_fork_lives(node, tmp_path):
    def has_ended(pid):
        with contextlib.suppress(OSError):
            return ") Z" in Path(f"/proc/{pid}/stat").read_text()
        return True

    with running(node, tmp_path, FORKED_WORKER) as process:
        assert process.wait(PATIENCE) == 0
        fork, renewer = map(int, process.output().split()[-2:])
        try:
            eventually(lambda: has_ended(renewer))
        finally:
            os.kill(fork, signal.SIGKILL)


def test_sigterm_stops_a_web_server_and_its_worker(node, tmp_path):
    with running(node, tmp_path, WEB_SERVER) as process:
        process.wait_until(lambda: "both run" in process.output())
        process.send_signal(signal.SIGTERM)
        process.wait(PATIENCE)
        assert "both have stopped" in process.output()


def test_the_exit_of_an_earlier_handler_waits_for_the_worker():
    events = []
    original = signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
    try:
        with pytest.raises(SystemExit), StopSignals(lambda cancel: events.append(cancel)):
            signal.raise_signal(signal.SIGTERM)
            events.append("drained")
    finally:
        signal.signal(signal.SIGTERM, original)
    assert events == [False, "drained"]


def test_sigint_does_not_cancel_the_task_of_a_stopping_worker():
    async def work():
        with StopSignals(lambda cancel: None):
            signal.raise_signal(signal.SIGINT)
            return await asyncio.sleep(0, "drained")

    assert asyncio.run(work()) == "drained"


def test_the_probes_show_overdue_functions_and_a_stop(hf, saga):
    began, may_end = queue.Queue(), threading.Semaphore(0)

    def hang():
        began.put(None)
        may_end.acquire(timeout=PATIENCE)

    def statuses():
        return [http.get(f"http://{address}/{path}").status_code for path in ("livez", "readyz")]

    saga.external(hang, name="overdue", timeout=0.1, compensation="easy")
    saga.external(hang, name="slow")
    with socket.socket() as reserved, httpx.Client(trust_env=False, timeout=PATIENCE) as http:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{reserved.getsockname()[1]}"
        worker = hf.worker(saga, concurrency=1, health_address=address)
        assert not worker.is_healthy()
        with worker:
            eventually(lambda: statuses() == [200, 200])
            with pytest.raises(OSError, match="`health_address`"):
                hf.worker(saga, health_address=address).start()
            hf.start_saga(saga)
            began.get(timeout=PATIENCE)
            eventually(lambda: statuses() == [503, 503])
            may_end.release()
            began.get(timeout=PATIENCE)
            worker.request_stop()
            assert statuses() == [200, 503]
            may_end.release()
        assert not worker.is_healthy()


@pytest.mark.parametrize("wait", ["run_saga", "lock"])
def test_a_long_request_ends_with_its_step_and_clean_up_can_still_wait(hf, saga, wait):
    unserved, cleaned = Saga("unserved", version=1), []
    unserved.external(lambda: None, name="step")
    hf.apply_saga(unserved.definition(), literal_strings=False)

    @saga.external
    def delegate():
        try:
            if wait == "run_saga":
                hf.run_saga(unserved, gid="unserved")
            with hf.lock(saga.name, wait=3600, owner="the-step"):
                pass
        except Cancelled:
            with hf.lock("clean-up"):
                cleaned.append(True)
            raise

    def is_waiting():
        if wait == "lock":
            return "the-step" in str(finish(hf._link.json("GET", f"/v1/locks/{saga.name}")))
        return "unserved" in str(finish(hf._link.json("GET", "/v1/transactions")))

    delegate.undo(lambda: None)
    with hf.worker(saga), hf.lock(saga.name):
        run = hf.start_saga(saga)
        eventually(is_waiting)
        run.cancel()
        assert (ended(hf, run.gid), cleaned) == ("aborted", [True])
    if wait == "run_saga":
        # The node would wait for the abandoned request when it stops.
        hf.get_run("unserved").cancel()
    with hf.lock(saga.name, wait=PATIENCE):
        pass


def test_every_wait_tells_of_a_pause_with_the_exception(hf, saga):
    saga.external(lambda: {}["sku"], name="ship", retry={"attempts": 1}, on_exhausted="pause")
    with hf.worker(saga):
        for wait in (
            lambda: hf.run_saga(saga, gid="bug"),
            lambda: hf.run_saga(saga.name, {}, "bug"),
            lambda: hf.get_run("bug").wait(),
        ):
            with pytest.raises(Paused, match="tx retry bug") as caught:
                wait()
            error = pickle.loads(pickle.dumps(caught.value))
            assert (isinstance(error, Unknown), error.gid, error.step) == (True, "bug", "ship")
            assert "KeyError: 'sku'" in error.exception


def test_options_join_a_copy_of_the_defaults():
    shared = {"steps": {"other": {"on_exhausted": "abort"}}}
    saga = Saga("order", version=1, defaults=shared, release_locks="before_deliveries")
    saga.step("pay", "payments", "POST /charges", on_exhausted="pause")
    steps = {"other": {"on_exhausted": "abort"}, "pay": {"on_exhausted": "pause"}}
    assert saga.definition()["defaults"] == {"release_locks": "before_deliveries", "steps": steps}
    assert shared == {"steps": {"other": {"on_exhausted": "abort"}}}


def test_misplaced_options_are_refused(hf, saga):
    route = Saga("route", version=1, resource="shop")
    plain = Branches().step("a", "workers", "RUN /a/1/a", on_exhausted="pause")
    for mistake, cure in [
        (lambda: Saga("a", version=1, on_exhausted="wait"), "write 'abort' or 'pause'"),
        (lambda: saga.after_commit(lambda: 1, name="a", on_exhausted="pause"), "only for a step"),
        (lambda: saga.external(lambda: 1, name="a", concurrency=0), "from 1 to 4096"),
        (lambda: route.external(lambda: 1, name="a", concurrency=1), "in a worker"),
        (lambda: hf.worker(saga, health_address="8081"), "HOST:PORT"),
        (lambda: hf.start(plain), "on_exhausted"),
    ]:
        with pytest.raises((ValueError, BadRequest), match=cure):
            mistake()


def pooled_source(stack, database, library):
    """A pool has one connection, so a broken one that it kept would come again."""
    size = {"pool_size": 1, "max_overflow": 0}
    if library.endswith("driver"):
        return source_of(database, library)
    if library == "pool":
        return stack.enter_context(psycopg_pool.ConnectionPool(database.url, min_size=1, open=True))
    if library == "async_session":
        return async_sessionmaker(create_async_engine(database.sqlalchemy_async(), **size))
    engine = sqlalchemy.create_engine(database.sqlalchemy(), **size)
    stack.callback(engine.dispose)
    maker = sessionmaker(engine)
    return {"engine": engine, "session": maker, "scoped": scoped_session(maker)}[library]


SOURCES = ["driver", "async_driver", "pool", "engine", "session", "scoped", "async_session"]


@pytest.mark.parametrize(
    "name", [*(f"postgres-{one}" for one in SOURCES), "mysql-session", "mysql-async_session"]
)
def test_the_attempt_after_an_ended_connection_gets_a_new_one(hf, saga, name):
    kind, library = name.split("-")
    own_id, end = {
        "postgres": ("SELECT pg_backend_pid()", "SELECT pg_terminate_backend({}, 60000)"),
        "mysql": ("SELECT connection_id()", "KILL {}"),
    }[kind]

    async def debit(db, call):
        await add(db, -100)
        if call.attempt == 1:
            database.run(end.format((await adapt(db)._execute(own_id, ())).rows[0][0]))
        return call.attempt

    async def close_pool():
        await source.kw["bind"].dispose()

    work = debit if "async" in library else lambda db, call: finish(debit(db, call))
    retry = {"attempts": 2, "first_ms": 1}
    steps = [saga.transaction(work, name="a", retry=retry, compensation="easy")]
    steps.append(saga.external(work, name="b", retry=retry, compensation="easy"))
    if library == "async_session":
        saga.external(close_pool)
    with opened(kind, None) as database, contextlib.ExitStack() as stack:
        source = pooled_source(stack, database, library)
        with hf.worker(saga, database=source):
            assert [*map(hf.run_saga(saga).output, steps)] == [2, 2]
        assert credit(database) == 800


def test_django_reconnects_in_every_kind_of_function(node, postgres, tmp_path):
    with running(node, tmp_path, f"DATABASE = {postgres.django()}{DJANGO_WORKER}") as process:
        assert process.wait(2 * PATIENCE) == 0, process.output()
