"""Views that wait for runs whose steps need the threads of the same web server."""

import asyncio
import contextlib
import functools
import os
import socket
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import flask
import httpx
import pytest
from beds import Sqlite, install
from test_functions import new_saga

from handfast import Aborted, AsyncHandfast, Branches, Busy, Handfast, Unknown
from handfast._waiting import deadlock, web_server
from handfast.flask import Steps
from handfast.testing import Node, Process

PATIENCE = 120
CAUSE = "none is left for the steps"
ONE_LONG_CALL = {"call_ms": 60_000, "within_ms": 60_000}
SHOP = """
import os, sqlite3, time
import flask, handfast.flask

app, hf = flask.Flask(__name__), handfast.Handfast()
order = handfast.Saga("order", version=1, resource="shop")
order.transaction(lambda: None, name="a")
steps = handfast.flask.Steps(lambda: sqlite3.connect("db", timeout=60), secret=False)
steps.mount(app, order)
steps.register(hf)

@app.post("/orders/<gid>")
def view(gid):
    os.mkdir(f"views/{gid}")
    while len(os.listdir("views")) < 2:
        time.sleep(0.01)
    try:
        return hf.run_saga(order, gid=gid, within=120).transaction["outcome"]
    except handfast.Unknown as error:
        return str(error), 202
"""


@pytest.fixture
def database(tmp_path):
    database = Sqlite(tmp_path / "db")
    install(database)
    return database


@contextlib.contextmanager
def node_and_listener():
    """The node's calls wait in the listener's queue."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        with Node({"shop": f"service+{url}"}) as node, Handfast(node.url) as hf:
            try:
                yield SimpleNamespace(node=node, hf=hf, listener=listener, url=url)
            finally:
                node.kill()


@pytest.mark.parametrize("size", ["--workers=2", "--threads=2"])
def test_one_of_two_views_gives_way_to_the_steps_under_gunicorn(database, tmp_path, size):
    (tmp_path / "shop.py").write_text(SHOP)
    (tmp_path / "views").mkdir()
    with node_and_listener() as world, ThreadPoolExecutor() as threads:
        listener = world.listener.fileno()
        options = [
            size,
            f"--bind=fd://{listener}",
            "--preload",
            "--timeout=0",
            "--no-control-socket",
        ]
        server = Process(
            [sys.executable, "-m", "gunicorn", *options, "shop:app"],
            tmp_path / "gunicorn.log",
            env={**os.environ, "HANDFAST_SERVER": world.node.url, "TMPDIR": str(tmp_path)},
            cwd=tmp_path,
            pass_fds=[listener],
            start_new_session=True,
        )
        try:
            post = functools.partial(httpx.post, timeout=PATIENCE, trust_env=False, verify=False)
            responses = threads.map(post, [f"{world.url}/orders/{gid}" for gid in "ab"])
            first, last = sorted(responses, key=lambda response: response.status_code)
            assert first.text == "committed", server.output()
            assert last.status_code == 202 and "only 2 requests" in last.text
            for gid in "ab":
                world.hf.wait(gid, PATIENCE)
        finally:
            os.killpg(server.pid, 9)
            server.wait()


@pytest.fixture
def one_thread(monkeypatch, tmp_path):
    """A server with one thread, in whose queue a request waits once the event is set."""
    has_queue = threading.Event()
    monkeypatch.setattr(
        web_server, "current", lambda: web_server.WebServer("", 1, has_queue.is_set)
    )
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(deadlock, "_last_deadlock_of_saga", {})
    monkeypatch.setattr(deadlock, "_CHECK_SECONDS", 0.01)
    monkeypatch.setattr(deadlock, "_ARRIVAL_SECONDS", 0)
    monkeypatch.setattr(deadlock, "_REFUSAL_SECONDS", 3600)
    return has_queue


def test_each_way_to_wait_gives_up_and_the_next_run_is_refused(database, one_thread):
    app, saga, steps = flask.Flask(__name__), new_saga(), Steps(database.connect, secret=False)
    saga.external(lambda: None, name="a", for_each="[1, 2, 3]", at_once=2, timeout=60)
    steps.mount(app, saga)
    app.post("/charges")(steps.handler(lambda call, db: None))
    one_thread.set()
    with node_and_listener() as world, app.test_request_context():
        hf = world.hf
        steps.register(hf)

        def block():
            with hf.transaction() as tx:
                tx.step("a", "shop", "POST /charges", retry=ONE_LONG_CALL)

        async def asynchronous():
            async with AsyncHandfast(world.node.url) as other:
                await other.submit(
                    Branches().step("a", "shop", "POST /charges", retry=ONE_LONG_CALL)
                )

        for wait in [
            lambda: hf.run_saga(saga, gid="first"),
            lambda: hf.run_saga("order", gid="first"),
            lambda: hf.start_saga(saga).wait(PATIENCE),
            lambda: asyncio.run(asynchronous()),
        ]:
            with pytest.raises(Unknown, match=CAUSE):
                wait()
        with pytest.raises(Aborted) as aborted:
            block()
        assert CAUSE in str(aborted.value.__cause__)
        with pytest.raises(Busy, match=f"`order` was not started.*{CAUSE}"):
            hf.run_saga(saga, gid="second")
    assert database.run("SELECT * FROM handfast_barrier") == []


@pytest.mark.parametrize(
    ("kind", "options"), [("transaction", {}), ("external", {}), ("external", {"for_each": "[1]"})]
)
def test_a_view_waits_for_a_slow_step_in_another_process(
    database, one_thread, handfast_sagas, monkeypatch, kind, options
):
    app, saga, steps = flask.Flask(__name__), new_saga(), Steps(database.connect, secret=False)
    checks, is_stalled = threading.Semaphore(0), deadlock.Watch._is_stalled

    def slow():
        one_thread.set()
        assert all(checks.acquire(timeout=PATIENCE) for _ in range(3))

    monkeypatch.setattr(deadlock, "_BARRIER_READ_SECONDS", 0.05)
    monkeypatch.setattr(
        deadlock.Watch, "_is_stalled", lambda *given: is_stalled(*given) or checks.release()
    )
    getattr(saga, kind)(slow, **options)
    steps.mount(app, saga)
    hf = handfast_sagas(steps).hf
    with app.test_request_context():
        hf.run_saga(saga, within=PATIENCE)


@pytest.mark.parametrize("body", ["accepted", iter(["streamed"])])
def test_a_copied_request_is_watched_only_until_its_view_has_responded(database, one_thread, body):
    app, saga, steps = flask.Flask(__name__), new_saga(), Steps(database.connect, secret=False)
    steps.mount(app, saga)
    jobs = []

    @app.post("/orders")
    def view():
        assert deadlock._server_of_request()
        jobs.append(flask.copy_current_request_context(deadlock._server_of_request))
        return body

    assert app.test_client().post("/orders").status_code == 200
    assert (jobs[0]() is None) == (body == "accepted")
