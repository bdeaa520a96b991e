"""What a called handler does beside its body: streams, tasks, errors, and ATOMIC_REQUESTS."""

import contextlib
import json
import queue
import threading
import types
import urllib.error
import urllib.request
import uuid
from typing import Annotated

import django
import fastapi
import flask
import httpx
import pytest
import requests
import sqlalchemy as sa
from asgiref.sync import sync_to_async
from django import http
from django.conf import settings
from django.core.handlers.wsgi import WSGIHandler
from django.db import connections, models
from django.db.transaction import non_atomic_requests
from django.template.response import SimpleTemplateResponse
from django.test import override_settings
from django.urls import path
from django.utils.decorators import method_decorator
from django.views import View
from django.views.decorators.csrf import csrf_exempt
from fastapi.responses import JSONResponse, StreamingResponse
from libraries import Item
from recorder import ended
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from test_called import has, serve_asgi, serve_wsgi

import handfast.django
import handfast.fastapi
import handfast.flask
from handfast import Aborted, AsyncHandfast, Handfast, outside_transaction

pytestmark = pytest.mark.filterwarnings("ignore:StreamingHttpResponse must consume")

# What the work after a response has raised.
LATE_ERRORS = queue.Queue()


class OutOfStock(Exception):
    pass


def insert(session, name):
    session.execute(sa.text(f"INSERT INTO item VALUES ('{name}')"))


def stream(write):
    yield "a"
    write()
    yield "b"


def write_late(session, name):
    try:
        insert(session, name)
        session.commit()
    except RuntimeError as error:
        LATE_ERRORS.put(error)


def flask_service(stack, database, url):
    app, engine = flask.Flask(__name__), sa.create_engine(database.sqlalchemy())
    app.errorhandler(OutOfStock)(lambda _: ({}, 409))

    @app.after_request
    def hook(response):
        if "session" in flask.g:
            write_late(flask.g.session, flask.g.gid)
        return response

    @app.post("/<what>")
    @handfast.flask.joins(Handfast(url))
    def handle(what, tx):
        if what in ("missing", "mapped"):
            raise OutOfStock if what == "mapped" else flask.abort(404)
        session = tx.join("db", sa.orm.Session(engine))
        if what == "stream":
            return flask.stream_with_context(stream(lambda: insert(session, tx.gid)))
        response = flask.Response()
        if what == "callback":
            flask.after_this_request(lambda _: insert(session, tx.gid) or response)
        elif what == "hook":
            flask.g.session, flask.g.gid = session, tx.gid
        elif what == "thread":
            closed = threading.Event()
            response.call_on_close(closed.set)
            threading.Thread(target=lambda: closed.wait(60) and write_late(session, tx.gid)).start()
        else:
            response.call_on_close(lambda: write_late(session, tx.gid))
        return response

    return serve_wsgi(stack, app)


def fastapi_app():
    app = fastapi.FastAPI()
    app.exception_handler(OutOfStock)(lambda *_: JSONResponse({}, 409))
    return app


def fastapi_service(stack, database, url):
    app, engine, sessions = fastapi_app(), sa.create_engine(database.sqlalchemy()), {}

    def hook():
        with sa.orm.Session(engine) as session:
            yield session
            write_late(session, session.info["gid"])

    @app.post("/hook")
    @handfast.fastapi.joins(Handfast(url))
    def hooked(tx, session: Annotated[object, fastapi.Depends(hook, scope="function")]):
        tx.join("db", session).info["gid"] = tx.gid

    @app.post("/{what}")
    @handfast.fastapi.joins(Handfast(url))
    def handle(what: str, tx, tasks: fastapi.BackgroundTasks):
        if what in ("missing", "mapped"):
            raise OutOfStock if what == "mapped" else fastapi.HTTPException(404)
        session = sessions[tx.gid] = tx.join("db", sa.orm.Session(engine))
        if what == "stream":
            return StreamingResponse(stream(lambda: insert(session, tx.gid)))
        if what == "task":
            return tasks.add_task(insert, session, tx.gid)
        if what == "lazy":
            query = session.query(Item).filter_by(name=tx.gid)
            return {"added": (insert(session, name) for name in [tx.gid]), "items": query}
        return tasks.add_task(lambda gid: write_late(sessions[gid], gid), tx.gid)

    return serve_asgi(stack, app)


def async_fastapi_service(stack, database, url):
    app, sessions = fastapi_app(), {}
    engine = create_async_engine(database.sqlalchemy_async(), poolclass=sa.NullPool)

    async def late(gid):
        async with sessions[gid] as session:
            await session.run_sync(write_late, gid)

    @app.post("/{what}")
    @handfast.fastapi.joins(AsyncHandfast(url))
    async def handle(what: str, tx, tasks: fastapi.BackgroundTasks):
        if what in ("missing", "mapped"):
            raise OutOfStock if what == "mapped" else fastapi.HTTPException(404)
        session = sessions[tx.gid] = await tx.join("db", AsyncSession(engine))

        async def body():
            yield "a"
            await session.run_sync(insert, tx.gid)
            yield "b"

        if what == "stream":
            return StreamingResponse(body())
        if what == "task":
            return tasks.add_task(session.run_sync, insert, tx.gid)
        return tasks.add_task(late, tx.gid)

    return serve_asgi(stack, app)


def django_view(request, what, tx):
    def write():
        connections["handlers"].cursor().execute(f"INSERT INTO item VALUES ('{tx.gid}')")

    async def body():
        yield "a"
        await sync_to_async(write)()
        yield "b"

    connections["handlers"].cursor().execute("SELECT count(*) FROM item")
    if what == "hidden":
        connections["handlers"].cursor().execute("SELECT add_item(%s)", [tx.gid])
    elif what == "unjoined":
        write()
    elif "stream" not in what:
        with outside_transaction():
            write()
    if what in ("missing", "fails"):
        raise http.Http404 if what == "missing" else KeyError
    if what not in ("alone", "unjoined"):
        with contextlib.suppress(*[RuntimeError] * (what == "caught")):
            tx.join("db", "handlers")
    if "stream" not in what:
        return http.HttpResponse(status=400 if what == "caught" else 200)
    return http.StreamingHttpResponse(stream(write) if what == "stream" else body())


class DataResponse(SimpleTemplateResponse):
    """As Django REST framework's, which is rendered after the view."""

    def __init__(self, data):
        super().__init__(None)
        self.data = data

    @property
    def rendered_content(self):
        return json.dumps(self.data, default=list)


def lazy_view(request, tx):
    class Row(models.Model):
        name = models.TextField(primary_key=True)

        class Meta:
            app_label, db_table = "called_handlers", "item"

    tx.join("db", "handlers")
    rows = Row.objects.using("handlers")
    rows.create(name=tx.gid)
    return DataResponse({"items": rows.filter(name=tx.gid).values("name")})


def handled_view(request, tx):
    """As a view of Django REST framework, whose handler for exceptions has responded with 200."""
    tx.join("db", "handlers")
    connections["handlers"].cursor().execute(f"INSERT INTO item VALUES ('{tx.gid}')")
    response = DataResponse({"code": 500})
    response.exception = True
    return response


def django_service(stack, database, url):
    if not settings.configured:
        settings.configure()
        django.setup()
    entry = {"default": database.django() | {"ATOMIC_REQUESTS": True}}
    connections.settings["handlers"] = connections.configure_settings(entry)["default"]
    stack.callback(connections.settings.pop, "handlers")
    joins = handfast.django.joins(Handfast(url), "handlers")
    exempt = non_atomic_requests("handlers")(lambda request, tx: django_view(request, "early", tx))

    class Missing(View):
        @method_decorator(joins)
        def post(self, request, tx):
            raise http.Http404

    urls = types.ModuleType("urls")
    urls.urlpatterns = [
        path("exempt", joins(exempt)),
        path("lazy", joins(lazy_view)),
        path("handled", joins(handled_view)),
        path("class", Missing.as_view()),
        path("<what>", csrf_exempt(joins(django_view))),
    ]
    stack.enter_context(override_settings(ROOT_URLCONF=urls, ALLOWED_HOSTS=["127.0.0.1"]))
    return serve_wsgi(stack, WSGIHandler())


FASTAPI = [fastapi_service, async_fastapi_service]


@pytest.fixture(scope="module")
def services(worlds):
    database, node, _ = worlds("postgres")
    database.run(
        "CREATE FUNCTION add_item(text) RETURNS void AS 'INSERT INTO item VALUES ($1)' LANGUAGE sql"
    )
    with contextlib.ExitStack() as stack, Handfast(node.url) as hf:
        web = stack.enter_context(httpx.Client(trust_env=False, verify=False, timeout=60))
        serves = [flask_service, django_service, *FASTAPI]
        urls = {serve: f"http://127.0.0.1:{serve(stack, database, node.url)}" for serve in serves}

        def call(tx, serve, what):
            return tx.joined(web.post(f"{urls[serve]}/{what}", headers=tx.headers()))

        yield types.SimpleNamespace(database=database, hf=hf, urls=urls, call=call)


@pytest.fixture
def tx(services):
    return services.hf.transaction(uuid.uuid4().hex)


@pytest.mark.parametrize("commits", [True, False])
@pytest.mark.parametrize(
    ("serve", "what"),
    [
        *((serve, "stream") for serve in [flask_service, django_service, *FASTAPI]),
        *((serve, "task") for serve in FASTAPI),
        (django_service, "async-stream"),
    ],
)
def test_postgres_has_the_writes_of_streams_and_tasks(services, tx, serve, what, commits):
    with contextlib.suppress(KeyError), tx:
        assert services.call(tx, serve, what).text == ("null" if what == "task" else "ab")
        if not commits:
            raise KeyError
    assert (ended(services.hf, tx.gid) == "committed", has(services, tx.gid)) == (commits, commits)


@pytest.mark.parametrize(
    ("serve", "what"),
    [*((serve, "late") for serve in [flask_service, *FASTAPI]), (flask_service, "thread")],
)
def test_postgres_aborts_for_a_write_after_the_response(services, tx, serve, what):
    with pytest.raises(Aborted, match="after the response"), tx:
        services.call(tx, serve, what).raise_for_status()
        assert "has ended" in str(LATE_ERRORS.get(timeout=60))
        assert ended(services.hf, tx.gid) == "aborted"
    assert not has(services, tx.gid)


@pytest.mark.parametrize("serve", [fastapi_service, django_service])
def test_postgres_shows_the_writes_of_a_handler_to_a_query_that_it_returns(services, tx, serve):
    with tx:
        items = services.call(tx, serve, "lazy").json()["items"]
    assert [item["name"] for item in items] == [tx.gid]
    assert has(services, tx.gid)


def test_postgres_aborts_for_a_write_in_a_callback_of_the_view(services, tx):
    with pytest.raises(Aborted), tx:
        assert services.call(tx, flask_service, "callback").status_code == 500
    assert not has(services, tx.gid)


@pytest.mark.usefixtures("no_session_hooks")
@pytest.mark.parametrize("serve", [flask_service, fastapi_service])
def test_postgres_warns_of_a_write_in_a_hook_of_the_application(services, tx, serve, caplog):
    with tx:
        services.call(tx, serve, "hook").raise_for_status()
    assert f"stays even if `{tx.gid}` aborts" in caplog.text
    assert has(services, tx.gid)


@pytest.mark.parametrize(
    ("serve", "what", "status"),
    [
        *((serve, "missing", 404) for serve in [flask_service, django_service, *FASTAPI]),
        *((serve, "mapped", 409) for serve in [flask_service, *FASTAPI]),
        (django_service, "class", 404),
    ],
)
def test_postgres_commits_after_a_handler_has_raised_its_no(services, tx, serve, what, status):
    with tx:
        response = services.call(tx, serve, what)
    assert (response.status_code, response.headers["handfast-joined"]) == (status, "none")
    assert not has(services, tx.gid)


def test_postgres_aborts_for_an_exception_that_the_view_has_turned_into_a_success(services, tx):
    with pytest.raises(RuntimeError, match="lacks `Handfast-Joined`"), tx:
        services.call(tx, django_service, "handled")
    assert ended(services.hf, tx.gid) == "aborted"
    assert not has(services, tx.gid)


@pytest.mark.parametrize("what", ["early", "hidden", "caught", "fails", "unjoined"])
def test_postgres_keeps_no_write_of_an_atomic_request_before_its_join(services, tx, what):
    with pytest.raises(Aborted, match="`call1`"), tx:
        assert services.call(tx, django_service, what).is_error
    assert not has(services, tx.gid)


@pytest.mark.parametrize("what", ["alone", "exempt"])
def test_postgres_keeps_the_writes_that_django_would_commit(services, tx, what):
    with tx:
        services.call(tx, django_service, what).raise_for_status()
    assert has(services, tx.gid)


def with_requests(url, headers):
    with requests.Session() as session:
        session.trust_env = False
        return session.post(url, headers=headers, allow_redirects=False)


def with_urllib(url, headers):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(urllib.request.Request(url, b"", headers)) as response:
            return response
    except urllib.error.HTTPError as error:
        with error:
            return error


@pytest.mark.parametrize("post", [with_requests, with_urllib])
@pytest.mark.parametrize(("second", "commits"), [("missing", True), ("missing/", False)])
def test_postgres_aborts_for_a_redirect_that_is_not_followed(services, tx, post, second, commits):
    with contextlib.nullcontext() if commits else pytest.raises(Aborted, match="`call2`"), tx:
        for what in ("stream", second):
            tx.joined(post(f"{services.urls[fastapi_service]}/{what}", tx.headers()))
    assert has(services, tx.gid) == commits


def test_postgres_takes_no_second_response_for_that_of_another_call(services, tx):
    with pytest.raises(Aborted, match="`call1`"), tx:
        _, second = tx.headers(), tx.headers()
        for what in ("missing", "stream"):
            tx.joined(with_urllib(f"{services.urls[flask_service]}/{what}", second))
    assert not has(services, tx.gid)
