# ruff: noqa: F401, F811
"""What a saga's functions can do to their database in each library, without a node in between."""

import asyncio
import contextlib

import fastapi
import flask
import flask_sqlalchemy
import httpx
import pytest
import sqlalchemy
from beds import Bed, add, any_database, bed, credit, install, opened
from django.db import transaction
from django.test import RequestFactory
from libraries import connect
from sqlalchemy import text

import handfast.django
import handfast.fastapi
import handfast.flask
from handfast import LATER, Refused, Saga
from handfast._db.connection import adapt, finish, resolved

pytestmark = pytest.mark.anyio

PATH = "/handfast/sagas/order/1/a"
DEBIT = "UPDATE card SET credit = credit - 1"


def headers(gid, kind="do"):
    call = {"transaction": gid, "branch": "a", "call": kind, "attempt": "1"}
    return {f"handfast-{name}": value for name, value in call.items()} | {"idempotency-key": "k"}


def new_saga():
    return Saga("order", version=1, resource="shop")


def cause(response):
    """Why the call has failed."""
    assert (response.status_code, response.headers["handfast-answer"]) == (500, "failed")
    return response.text


def served(bed, kind, **functions):
    """Posts a call to FastAPI. The gid names the coroutine that the step runs with its `db`."""

    async def awaited(gid, db):
        return await functions[gid](db)

    saga, app = new_saga(), fastapi.FastAPI()
    getattr(saga, kind)(
        awaited if bed.is_async else lambda gid, db: finish(awaited(gid, db)), name="a"
    )
    handfast.fastapi.Steps(bed.source, secret=False).mount(app, saga)
    http = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://shop")
    return lambda gid: http.post(PATH, json={}, headers=headers(gid))


def in_flask(source, saga, app=None):
    app = app or flask.Flask(__name__)
    handfast.flask.Steps(source, secret=False).mount(app, saga)
    return lambda gid, kind="do": app.test_client().post(PATH, json={}, headers=headers(gid, kind))


async def test_a_transaction_function_cannot_end_its_transaction(bed):
    def ending(end):
        async def function(db):
            await add(db, -100)
            with contextlib.suppress(Exception):
                await resolved(end(db))

        return function

    async def later(db):
        await add(db, -100)
        return LATER

    wrong = {
        "commit": ending(lambda db: db.commit()),
        "rollback": ending(lambda db: db.rollback()),
        "string": ending(lambda db: adapt(db).run(["/* ; */ commit"])),
    }
    if bed.database.kind == "mysql":
        wrong["implicit"] = ending(lambda db: adapt(db).run(["CREATE TABLE other (n int)"]))
    post = served(bed, "transaction", right=lambda db: add(db, -1), later=later, **wrong)
    for gid in wrong:
        assert "commit" in cause(await post(gid)), gid
    assert "`wait` for a signal" in cause(await post("later"))
    assert ((await post("right")).status_code, credit(bed.database)) == (200, 999)


async def test_an_external_function_commits_as_it_likes(bed):
    async def keeps(db):
        await add(db, -1)
        await resolved(db.commit())
        await add(db, -100)
        raise OSError("a secret")

    post = served(bed, "external", keeps=keeps, returns=lambda db: add(db, -10))
    assert "secret" not in cause(await post("keeps"))
    assert [(await post("returns")).status_code for _ in range(2)] == [200, 200]
    assert credit(bed.database) == 989


@pytest.fixture
def shop(any_database):
    """An application of Flask-SQLAlchemy, whose step does what its gid names."""
    app, saga = flask.Flask(__name__), new_saga()
    app.config["SQLALCHEMY_DATABASE_URI"] = any_database.sqlalchemy()
    db = flask_sqlalchemy.SQLAlchemy(app)

    class Card(db.Model):
        id = db.Column(db.Integer, primary_key=True)
        credit = db.Column(db.Integer, nullable=False)

    @saga.transaction
    def a(gid):
        card = db.session.get(Card, 7)
        if gid == "executes":
            db.session.execute(text(DEBIT))
        elif gid != "reads":
            card.credit -= 1
        if gid == "commits":
            db.session.commit()
        if gid in ("swallows", "refuses"):
            db.session.add(Card(id=8))
            with contextlib.suppress(sqlalchemy.exc.DBAPIError):
                db.session.flush()
        if gid == "refuses":
            raise Refused

    with app.app_context():
        engine = db.engine
    yield app, saga, db.session, engine
    engine.dispose()


def test_a_scoped_session_that_steps_has_joins(shop, any_database):
    app, saga, session, _ = shop
    post = in_flask(session, saga, app)
    assert [post(gid).status_code for gid in ("changes", "executes", "refuses")] == [200, 200, 409]
    assert "instead of `commit()`" in cause(post("commits"))
    assert "its work is lost" in cause(post("swallows"))
    assert credit(any_database) == 998


@pytest.mark.parametrize("source", ["engine", "driver"])
def test_any_other_scoped_session_only_reads(shop, any_database, source):
    app, saga, _, engine = shop
    post = in_flask(engine if source == "engine" else any_database.connect, saga, app)
    for gid in ("changes", "executes", "commits"):
        assert "Steps(db.session)" in cause(post(gid)), gid
    assert (post("reads").status_code, credit(any_database)) == (200, 1000)


@pytest.mark.parametrize("any_database", ["sqlite"], indirect=True)
def test_the_fixture_gives_functions_flask_s_context(shop, any_database, handfast_sagas):
    app, saga, session, _ = shop
    steps = handfast.flask.Steps(session, secret=False)
    steps.mount(app, saga)
    handfast_sagas(steps).hf.run_saga(saga, {}, "changes")
    assert credit(any_database) == 999


@pytest.fixture
async def in_django(database, monkeypatch):
    """Django's connection, and a function that mounts a saga there."""
    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
    install(database)

    def mount(saga):
        patterns = []
        handfast.django.Steps(database.name, secret=False).mount(patterns, saga)

        def post(gid, kind="do"):
            request = RequestFactory().post(
                PATH, {}, "application/json", headers=headers(gid, kind)
            )
            return patterns[0].callback(request, "/handfast/sagas", "order/1/a")

        return post

    async with contextlib.AsyncExitStack() as stack:
        yield await connect(stack, database, "django"), mount


async def test_django_s_external_function_is_in_no_atomic(in_django, database):
    (connection, mount), saga = in_django, new_saga()

    @saga.external
    def a():
        connection.cursor().execute(DEBIT)
        raise OSError

    assert "OSError" in cause(mount(saga)("a"))
    assert credit(database) == 999


async def test_django_s_transaction_function_loses_no_write(in_django, database):
    (connection, mount), saga = in_django, new_saga()

    @saga.transaction
    def a(gid):
        connection.cursor().execute(DEBIT)
        if gid == "rollback":
            with contextlib.suppress(transaction.TransactionManagementError):
                transaction.rollback(database.name)
        # `Model.save` has such an `atomic`.
        with contextlib.suppress(Exception), transaction.atomic(database.name, savepoint=False):
            connection.cursor().execute(
                {"fails": "SELECT nothing", "ends": "COMMIT"}.get(gid, DEBIT)
            )

    post = mount(saga)
    assert "its work is lost" in cause(post("fails"))
    assert "`rollback()` was called" in cause(post("rollback"))
    assert "would end the local transaction" in cause(post("ends"))
    assert (post("right").status_code, credit(database)) == (200, 998)


async def test_a_cancelled_request_keeps_its_lease_and_records_its_result(tmp_path):
    began, may_end, runs = asyncio.Event(), asyncio.Event(), []

    async def slow(_):
        runs.append(began.set())
        await may_end.wait()
        return 7

    with opened("sqlite", tmp_path) as database:
        post = served(Bed(database, "async_session"), "external", slow=slow)
        first = asyncio.create_task(post("slow"))
        await began.wait()
        first.cancel()
        assert (await post("slow")).headers["handfast-answer"] == "in-progress"
        may_end.set()
        assert ((await post("slow")).json(), len(runs)) == (7, 1)


@pytest.mark.parametrize("path", [PATH, "/ask", "/plain", "/model", "/included/model"])
@pytest.mark.parametrize("is_chunked", [False, True])
async def test_a_long_body_is_not_read(is_chunked, path):
    sent = []

    async def chunks():
        for _ in range(64):
            sent.append(1)
            yield bytes(1 << 20)

    def with_body(call, db, body: dict): ...

    app, saga = fastapi.FastAPI(), new_saga()
    saga.transaction(lambda: None, name="a")
    steps = handfast.fastapi.Steps(object(), secret="0123456789abcdef")
    steps.mount(app, saga)
    app.post("/ask")(steps.ask)
    app.post("/plain")(steps.handler(lambda call, db: None))
    router = fastapi.APIRouter()
    for routes in app, router:
        routes.post("/model")(steps.handler(with_body))
    app.include_router(router, prefix="/included")
    length = {} if is_chunked else {"content-length": str(64 << 20)}
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as http:
        response = await http.post(f"http://shop{path}", content=chunks(), headers=length)
    assert (response.status_code, len(sent)) == (413, 3 * is_chunked)


async def test_a_route_of_the_application_still_decodes_a_chunked_body():
    class ReversedRequest(fastapi.Request):
        async def body(self):
            if not hasattr(self, "_body"):
                self._body = (await super().body())[::-1]
            return self._body

    class ReversedRoute(fastapi.routing.APIRoute):
        def get_route_handler(self):
            handler = super().get_route_handler()

            async def reversing(request):
                return await handler(ReversedRequest(request.scope, request.receive))

            return reversing

    async def chunks():
        yield b"}{"

    def with_body(call, db, body: dict): ...

    app, steps = fastapi.FastAPI(), handfast.fastapi.Steps(object(), secret="0123456789abcdef")
    app.router.route_class = ReversedRoute
    app.post("/step")(steps.handler(with_body))
    kind = {"content-type": "application/json"}
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as http:
        response = await http.post("http://shop/step", content=chunks(), headers=kind)
    assert response.json().get("code") == "bad_signature"


def test_the_type_of_db_need_not_be_imported():
    @new_saga().transaction
    def a(input: int, db: OnlyForTypeCheckers) -> int:  # noqa: F821
        return input


def test_a_missing_type_of_the_input_is_named():
    with pytest.raises(TypeError, match="the type of `input` in `a`: name 'Missing'"):

        @new_saga().transaction
        def a(input: Missing, db) -> None: ...  # noqa: F821
