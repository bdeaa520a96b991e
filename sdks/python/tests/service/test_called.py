"""The called side in each framework, over HTTP. `/items/NAME?then=…` inserts, and then that."""

import contextlib
import socket
import threading
import types
import uuid

import django
import fastapi
import flask
import httpx
import pytest
import requests
import sqlalchemy as sa
import uvicorn
from django.conf import settings
from django.core.handlers.wsgi import WSGIHandler
from django.db import connections
from django.http import JsonResponse
from django.test import override_settings
from django.urls import path
from recorder import ended
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from werkzeug.serving import make_server

import handfast.django
import handfast.fastapi
import handfast.flask
from handfast import Aborted, AsyncHandfast, Handfast

ENDS = {
    "conflict": "DO 'BEGIN RAISE serialization_failure; END'",
    "no-prepare": "NOTIFY anybody",
}


def work(run, name, then):
    """Returns the status."""
    run(f"INSERT INTO item VALUES ('{name}')")
    if then in ENDS:
        run(ENDS[then])
    return 422 if then == "refuse" else 201


def in_session(session, name, then):
    return work(lambda sql: session.execute(sa.text(sql)), name, then)


def serve_wsgi(stack, app):
    server = make_server("127.0.0.1", 0, app, threaded=True)
    threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
    stack.callback(server.shutdown)
    return server.server_port


def serve_flask(stack, database, url):
    app, engine = flask.Flask(__name__), sa.create_engine(database.sqlalchemy())

    @app.post("/items/<name>")
    @handfast.flask.joins(Handfast(url))
    def add(name, tx):
        session = tx.join("db", sa.orm.Session(engine))
        return {"name": name}, in_session(session, name, flask.request.args["then"])

    return serve_wsgi(stack, app)


def serve_django(stack, database, url):
    if not settings.configured:
        settings.configure()
        django.setup()
    entry = {"default": database.django() | {"ATOMIC_REQUESTS": True}}
    connections.settings["called"] = connections.configure_settings(entry)["default"]
    stack.callback(connections.settings.pop, "called")

    @handfast.django.joins(Handfast(url), "called")
    def add(request, name, tx):
        tx.join("db", "called")
        status = work(connections["called"].cursor().execute, name, request.GET["then"])
        return JsonResponse({"name": name}, status=status)

    urls = types.ModuleType("urls")
    urls.urlpatterns = [path("items/<name>", add)]
    stack.enter_context(override_settings(ROOT_URLCONF=urls, ALLOWED_HOSTS=["127.0.0.1"]))
    return serve_wsgi(stack, WSGIHandler())


def serve_asgi(stack, app):
    listener = socket.create_server(("127.0.0.1", 0))
    server = uvicorn.Server(uvicorn.Config(app, log_config=None))
    threading.Thread(target=server.run, args=[[listener]], daemon=True).start()
    stack.callback(setattr, server, "should_exit", True)
    return listener.getsockname()[1]


def serve_fastapi(stack, database, url):
    app, engine = fastapi.FastAPI(), sa.create_engine(database.sqlalchemy())

    def new_session():
        with sa.orm.Session(engine) as session:
            yield session

    dependency = fastapi.Depends(new_session)

    @app.post("/items/{name}", status_code=201)
    @handfast.fastapi.joins(Handfast(url))
    def add(name: str, then: str, tx, response: fastapi.Response, session=dependency):
        if in_session(tx.join("db", session), name, then) != 201:
            response.status_code = 422
        return {"name": name}

    return serve_asgi(stack, app)


def serve_async_fastapi(stack, database, url):
    app = fastapi.FastAPI()
    engine = create_async_engine(database.sqlalchemy_async(), poolclass=sa.NullPool)

    @app.post("/items/{name}", status_code=201)
    @handfast.fastapi.joins(AsyncHandfast(url))
    async def add(name: str, then: str, tx: handfast.AsyncJoined) -> dict[str, str]:
        session = await tx.join("db", AsyncSession(engine))
        if await session.run_sync(in_session, name, then) != 201:
            raise fastapi.HTTPException(422)
        return {"name": name}

    assert "/items/{name}" in app.openapi()["paths"]
    return serve_asgi(stack, app)


@pytest.fixture(
    scope="module", params=[serve_flask, serve_django, serve_fastapi, serve_async_fastapi]
)
def service(request, worlds):
    database, node, _ = worlds("postgres")
    with contextlib.ExitStack() as stack, Handfast(node.url) as hf:
        port = request.param(stack, database, node.url)
        yield types.SimpleNamespace(database=database, hf=hf, url=f"http://127.0.0.1:{port}")


@pytest.fixture
def gid():
    return uuid.uuid4().hex


def post(service, name, headers, then="", client=None):
    with client or httpx.Client(trust_env=False, verify=False) as http:
        return http.post(f"{service.url}/items/{name}?then={then}", headers=headers)


def has(service, name):
    return bool(service.database.run("SELECT 1 FROM item WHERE name = %s", [name]))


def test_postgres_commits_with_the_caller_and_refuses_other_calls(service, gid):
    plain = requests.Session()
    plain.trust_env = False
    with service.hf.transaction(gid) as tx:
        headers = tx.headers()
        response = tx.joined(post(service, gid, headers, client=plain))
        assert (response.status_code, response.json()) == (201, {"name": gid})
        assert not has(service, gid)
        wrong = {"Handfast-Join": f"{gid}/{'0' * 32}/call1"}
        refused = [post(service, "other", one) for one in ({}, wrong, headers)]
    late = {"Handfast-Join": headers["Handfast-Join"].replace("call1", "call2")}
    refused.append(post(service, "other", late))
    assert [(one.status_code, one.json()["code"]) for one in refused] == [
        (400, "bad_call"),
        (403, "bad_ticket"),
        (409, "repeated_call"),
        (409, "late_call"),
    ]
    assert not any("handfast-joined" in one.headers for one in refused)
    assert (has(service, gid), has(service, "other")) == (True, False)


@pytest.mark.parametrize(
    ("then", "status"), [("refuse", 422), ("conflict", 500), ("no-prepare", 500)]
)
def test_postgres_aborts_for_a_failed_handler(service, gid, then, status):
    with pytest.raises(Aborted) as raised, service.hf.transaction(gid) as tx:
        response = tx.joined(post(service, gid, tx.headers(), then))
        assert (response.status_code, response.headers.get("handfast-joined")) == (status, None)
    assert (raised.value.code, raised.value.retryable) == ("caller_abort", then == "conflict")
    assert (ended(service.hf, gid), has(service, gid)) == ("aborted", False)
