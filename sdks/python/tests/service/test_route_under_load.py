"""The route beside busy pools, proxies and other processes that start."""

import asyncio
import contextlib
import hashlib
import hmac
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import anyio.to_thread
import fastapi
import flask
import httpx
import psycopg_pool
import pytest
import sqlalchemy
from beds import Sqlite, install
from recorder import eventually
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker
from test_functions import PATH, headers, in_flask, new_saga

import handfast.fastapi
import handfast.flask
from handfast import BadRequest, barrier, fence
from handfast._db.connection import adapt, resolved
from handfast._steps.spare_connections import lease_transaction

pytestmark = pytest.mark.anyio

SECRET = "0123456789abcdef"
ONE_CONNECTION = {"pool_size": 1, "max_overflow": 0, "pool_timeout": 1}


@pytest.fixture
def database(tmp_path):
    database = Sqlite(tmp_path / "db")
    install(database)
    return database


@pytest.mark.parametrize("autocommit", [False, True])
@pytest.mark.parametrize("module", [barrier, fence])
def test_processes_install_their_tables_at_once(postgres, module, autocommit):
    def second():
        with postgres.connect(autocommit) as db:
            module.install(db)

    waiting = "SELECT 1 FROM pg_stat_activity WHERE datname = %s AND wait_event_type = 'Lock'"
    with ThreadPoolExecutor() as threads, postgres.connect() as first:
        module.install(first)
        other = threads.submit(second)
        eventually(lambda: postgres.run(waiting, [postgres.name]))
    other.result()


def test_a_step_that_holds_the_whole_pool_records_its_result(database):
    engine, saga = sqlalchemy.create_engine(database.sqlalchemy(), **ONE_CONNECTION), new_saga()
    with contextlib.ExitStack() as request:
        saga.external(lambda: request.enter_context(engine.connect()) and 7, name="a")
        assert in_flask(engine, saga)("a").json == 7
    engine.dispose()


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("library", ["engine", "options", "session", "psycopg"])
async def test_a_lease_gets_a_connection_beside_a_full_pool(postgres, library, is_async):
    async with contextlib.AsyncExitStack() as stack:
        enter = stack.enter_async_context if is_async else stack.enter_context
        if library == "psycopg":
            kind = psycopg_pool.AsyncConnectionPool if is_async else psycopg_pool.ConnectionPool
            source = await resolved(enter(kind(postgres.url, min_size=1, open=False)))
            await resolved(enter(source.connection()))
        else:
            create = create_async_engine if is_async else sqlalchemy.create_engine
            source = engine = create(postgres.sqlalchemy(), **ONE_CONNECTION)
            stack.push_async_callback(lambda: resolved(engine.dispose()))
            await resolved(enter(engine.connect()))
        if library == "options":
            source = engine.execution_options(isolation_level="SERIALIZABLE")
        if library == "session":
            source = (async_sessionmaker if is_async else sessionmaker)(engine)
        async with lease_transaction(source) as db:
            await adapt(db).run(["CREATE TABLE committed AS SELECT 1"])
    assert postgres.run("TABLE committed") == [(1,)]


async def test_steps_run_while_endpoints_hold_all_threads_of_fastapi(database):
    app, saga, stepped = fastapi.FastAPI(), new_saga(), threading.Event()
    saga.transaction(lambda: stepped.set(), name="a")
    handfast.fastapi.Steps(database.connect, secret=False).mount(app, saga)
    anyio.to_thread.current_default_thread_limiter().total_tokens = 1
    began = threading.Event()
    endpoint = asyncio.create_task(
        anyio.to_thread.run_sync(lambda: began.set() or stepped.wait(60))
    )
    await asyncio.to_thread(began.wait)
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as http:
        await http.post(f"http://shop{PATH}", json={}, headers=headers("a"))
    assert await endpoint


def test_start_up_names_a_missing_resource(database, handfast_sagas):
    app, saga, other = (
        flask.Flask(__name__),
        new_saga(),
        handfast.Saga("b", version=1, resource="x"),
    )
    saga.transaction(lambda: None, name="a", compensation="easy")
    saga.events("log", [{"stream": "s", "type": "T"}])
    other.transaction(lambda: None, name="a")
    steps, other_steps = (handfast.flask.Steps(database.connect, secret=False) for _ in range(2))
    steps.mount(app, saga)
    other_steps.mount(flask.Flask(__name__), other)
    hf = handfast_sagas(steps).hf
    with pytest.raises(BadRequest, match=r"`a` of `b@1` needs the resource `x`.*resources\.x"):
        other_steps.register(hf)


def signed(path):
    now, body = str(int(time.time())), hashlib.sha256(b"{}").hexdigest()
    text = "\n".join([now, "POST", path, "a", "a", "do", "1", body])
    code = hmac.new(SECRET.encode(), text.encode(), "sha256").hexdigest()
    return headers("a") | {"handfast-signature": f"t={now},v1={code}"}


@pytest.mark.parametrize(("root", "status"), [("", 200), ("/api", 200), ("/other", 401)])
async def test_a_call_is_signed_with_or_without_the_root_path(database, root, status):
    saga, asgi, wsgi = new_saga(), fastapi.FastAPI(), flask.Flask(__name__)
    saga.transaction(lambda: None, name="a")
    handfast.fastapi.Steps(database.connect, secret=SECRET).mount(asgi, saga)
    handfast.flask.Steps(database.connect, secret=SECRET).mount(wsgi, saga)
    options = {"content": b"{}", "headers": signed(root + PATH)}
    # uvicorn puts the root in front of the path, and other servers do not.
    for path in (f"/api{PATH}", PATH):
        async with httpx.AsyncClient(transport=httpx.ASGITransport(asgi, root_path="/api")) as http:
            assert (await http.post(f"http://shop{path}", **options)).status_code == status
    for raw in ({"RAW_URI": PATH}, {"RAW_URI": "", "REQUEST_URI": ""}):
        response = wsgi.test_client().post(
            PATH,
            data="{}",
            headers=options["headers"],
            environ_overrides={"SCRIPT_NAME": "/api"} | raw,
        )
        assert response.status_code == status


async def test_the_path_of_a_mounted_application_is_signed(database):
    saga, outer, inner = new_saga(), fastapi.FastAPI(), fastapi.FastAPI()
    saga.transaction(lambda: None, name="a")
    handfast.fastapi.Steps(database.connect, secret=SECRET).mount(inner, saga)
    outer.mount("/v2", inner)
    async with httpx.AsyncClient(transport=httpx.ASGITransport(outer)) as http:
        for path, status in [(PATH, 401), (f"/v2{PATH}", 200)]:
            response = await http.post(f"http://shop/v2{PATH}", content=b"{}", headers=signed(path))
            assert response.status_code == status
