"""Each default of the edition, with and without it. sdks/conformance has the keys and pauses."""

import logging
import uuid

import django
import fastapi
import flask
import httpx
import pytest
from beds import Sqlite, install
from django.conf import settings
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.wsgi import WSGIHandler
from django.test import override_settings
from django.urls import path
from fastapi.testclient import TestClient
from recorder import Recorder, eventually

from handfast import (
    Aborted,
    AsyncHandfast,
    Busy,
    Call,
    Handfast,
    Paused,
    Saga,
    Template,
    Unreachable,
)
from handfast._workers import old_rows
from handfast.flask import Steps
from handfast.idempotency import AsgiMiddleware, WsgiMiddleware
from handfast.testing import Node, SagaTest

editions = pytest.mark.parametrize("edition", [None, 2027])
DAY = 86_400


@pytest.fixture(scope="module")
def node():
    service = Recorder()
    with Node({"shop": f"service+{service.url}"}) as node:
        yield node
    service.close()


@pytest.fixture
def name():
    return f"n{uuid.uuid4().hex}"


@pytest.fixture
def db(tmp_path):
    install(database := Sqlite(tmp_path / "db"))
    return database


def saga_with_a_step(name, **options):
    saga = Saga(name, version=1, **options)
    saga.transaction(lambda: 7, name="book")
    return saga


def rows_of(db):
    return db.run("SELECT count(*) FROM handfast_barrier")[0][0]


@pytest.mark.parametrize("edition", [2026, 2028, "2027", 2027.0, True])
def test_an_unknown_edition_is_refused_at_once(edition):
    for make in (Handfast, AsyncHandfast, lambda **given: Saga("a", version=1, **given)):
        with pytest.raises(ValueError, match="write `edition=2027`"):
            make(edition=edition)


@pytest.mark.parametrize(
    ("of_saga", "of_client", "line"),
    [
        (None, None, "{}@1 and its client have no edition, so they keep"),
        (None, 2027, "{}@1 has no edition, so it keeps"),
        (2027, None, "the client of {}@1 has no edition, so it keeps"),
        (2027, 2027, None),
    ],
)
def test_a_start_mentions_a_missing_edition_once(node, db, name, caplog, of_saga, of_client, line):
    steps = Steps(db.connect, secret=False)
    steps.mount(flask.Flask(name), saga_with_a_step(f"{name}r", edition=of_saga, resource="shop"))
    saga = saga_with_a_step(name, edition=of_saga)
    with Handfast(node.url, edition=of_client) as hf, hf.worker(saga, database=db.connect):
        steps.register(hf)
        steps.register(hf)
    end = ' the older defaults: see "Editions" in the manual'
    expected = [line.format(one) + end for one in (name, f"{name}r")] if line else []
    assert [one for one in caplog.messages if "edition" in one] == expected


def test_a_clients_edition_changes_no_stored_definition(node, name):
    message = {"to": "late", "type": "Late", "data": "{{input.correlationid}}"}
    expect = {"A": {"one_of": ["B"], "within_ms": 1000}}
    flow = {"start": "A", "expect": expect, "completed": ["B"]}
    flow["on_overdue"] = {"resource": "events", "message": message}
    step = {"name": "a", "resource": "shop", "kind": "step", "do": "POST /{{input.id}}"}
    stored = []
    for edition in (None, 2027):
        own = f"{name}-{edition}".lower()
        with Handfast(node.url, edition=edition) as hf:
            saga = hf.apply_saga({"name": own, "version": 1, "branches": [step]})["definition"]
            action = hf.flows.apply({"flow": own, **flow})["definition"]["on_overdue"]
        stored.append((saga["branches"], action))
    assert stored[0] == stored[1]


@editions
def test_a_route_registers_without_the_node(handfast_node, db, edition):
    handfast_node.kill()
    steps = Steps(db.connect, secret=False)
    steps.mount(flask.Flask(__name__), saga_with_a_step("order", resource="shop"))
    off = {"start_without_node": False} if edition else {}
    hf = Handfast(handfast_node.url, timeout=0, edition=edition, **off)
    with hf, pytest.raises(Unreachable):
        steps.register(hf)
    if edition:
        with Handfast(handfast_node.url, timeout=0, edition=edition) as hf:
            assert steps.register(hf) == []


@pytest.mark.parametrize(
    ("edition", "options", "after"),
    [
        (None, {}, None),
        (2027, {}, 3 * DAY),
        (2027, {"remove_barrier_rows_after": None}, None),
        (2027, {"remove_barrier_rows_after": "1d"}, DAY),
    ],
)
def test_how_long_a_worker_keeps_the_barriers_rows(node, db, edition, options, after):
    with Handfast(node.url, edition=edition) as hf:
        worker = hf.worker(saga_with_a_step("order"), database=db.connect, **options)
    remover = worker._dispatcher._old_rows
    assert (remover and remover._after) == after


@pytest.mark.parametrize("retention_days", [7, 1])
def test_old_rows_go_unless_the_node_forgets_sooner(db, caplog, monkeypatch, retention_days):
    monkeypatch.setattr(old_rows, "_PASSES_PER_PERIOD", 10**9)
    monkeypatch.setattr(old_rows, "_SECONDS_BETWEEN_PASSES_MIN", 0)
    caplog.set_level(logging.INFO, "handfast")
    saga, kept = (
        saga_with_a_step("order", edition=2027),
        {"retention_ms": retention_days * DAY * 1000},
    )
    with SagaTest(saga, settings=kept, edition=2027, database=db.connect) as test:
        test.hf.start_saga(saga, gid="a")
        assert test.settle("a")["state"] == "committed" and rows_of(db) == 1
        test.advance("73h")
        eventually(lambda: "old rows stay" in caplog.text or rows_of(db) == 0)
    levels = [one.levelname for one in caplog.records if "old rows" in one.message]
    assert (rows_of(db), levels) == ((0, []) if retention_days == 7 else (1, ["INFO"]))


@editions
def test_a_value_that_does_not_fit_pauses_as_a_failure_does(node, name, edition):
    saga = Saga(name, version=1, edition=edition)
    saga.external(lambda: "seven", name="count")

    @saga.external(retry={"attempts": 1})
    def use(count: int): ...

    with Handfast(node.url) as hf, hf.worker(saga), pytest.raises(Paused if edition else Aborted):
        hf.run_saga(saga)


def optional_card(name, edition, condition):
    saga = Saga(name, version=1, edition=edition)
    saga.external(lambda: None, name="card", on_refusal="continue")
    saga.external(lambda: 7, name="bill", only_if=condition)
    return saga


def test_the_edition_asks_for_ran_where_null_would_need_a_guess(node, name):
    with pytest.raises(ValueError, match=r"`ran\(card\)`"):
        optional_card(name, 2027, "card == null").definition()
    condition = "ran(card) && card == null"
    for edition, output in [(None, None), (2027, 7)]:
        saga = optional_card(f"{name}-{edition}", edition, condition)
        with Handfast(node.url) as hf, hf.worker(saga):
            assert hf.run_saga(saga).output("bill") == output


@editions
def test_a_branch_may_be_named_uuid_key(node, name, edition):
    saga = Saga(name, version=1, edition=edition)
    saga.external(lambda call, uuid_key: call.uuid_key == uuid_key, name="uuid_key")
    saga.external(lambda uuid_key: uuid_key, name="next")
    with Handfast(node.url) as hf, hf.worker(saga):
        assert hf.run_saga(saga).output("next") is True


def test_a_handlers_uuid_key_is_that_of_its_branch():
    do, undo = Call("a", "b", "do"), Call("a", "b", "undo", attempt=2)
    assert do.uuid_key == undo.uuid_key == "c14cddc0-33f6-4b9d-aa80-ea675cf280a0"


def test_the_node_accepts_what_the_sdk_generates(handfast_sagas, db, caplog):
    child = saga_with_a_step("child", edition=2027)
    saga = Saga("parent", version=1, edition=2027, resource="shop", deadline="1d")
    saga.external(lambda item: item, name="each", for_each="[1, 2]").undo(lambda output: None)
    saga.transaction(lambda each: None, name="book").undo(lambda: None)
    saga.start_saga(child, {}, Template("child-{{gid}}"))
    saga.after_abort(lambda book, reason: None, name="apologise")
    steps = Steps(db.connect, secret=False)
    steps.mount(flask.Flask(__name__), saga)
    test = handfast_sagas(child, steps, edition=2027, database=db.connect)
    test.hf.start_saga(saga, gid="a")
    assert [test.settle(gid)["state"] for gid in ("a", "child-a")] == ["committed"] * 2
    assert "edition" not in caplog.text


ERRORS = []


def pay():
    if ERRORS:
        raise ERRORS.pop()
    return {}


urlpatterns = [path("pay", lambda request: django.http.JsonResponse(pay()))]


@pytest.fixture
def django_urls():
    if not settings.configured:
        settings.configure()
        django.setup()
    with override_settings(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1"], MIDDLEWARE=[]):
        yield


def client_of(framework, url, service, edition, **options):
    if framework in ("flask", "django_wsgi"):
        app = flask.Flask(__name__)
        app.post("/pay")(pay)
        app = app if framework == "flask" else WSGIHandler()
        app = WsgiMiddleware(app, Handfast(url, edition=edition), service, **options)
        return httpx.Client(transport=httpx.WSGITransport(app), base_url="http://127.0.0.1")
    app, hf = fastapi.FastAPI(), AsyncHandfast(url, edition=edition)
    app.post("/pay")(pay)
    if framework == "inside_fastapi":
        app.add_middleware(AsgiMiddleware, hf=hf, service=service, **options)
    else:
        app = AsgiMiddleware(
            app if framework == "fastapi" else ASGIHandler(), hf, service, **options
        )
    return TestClient(app, "http://127.0.0.1", raise_server_exceptions=False)


@pytest.mark.parametrize(
    "framework", ["flask", "django_wsgi", "fastapi", "inside_fastapi", "django_asgi"]
)
def test_a_busy_node_does_not_use_up_a_key(node, name, django_urls, framework):
    def outcome(key, error, edition, **options):
        ERRORS[:] = [error]
        client = client_of(framework, node.url, name, edition, **options)
        first, again = (client.post("/pay", headers={"idempotency-key": key}) for _ in range(2))
        return first.status_code, again.status_code

    busy = Busy({"code": "busy", "detail": ""}, 503)
    released = outcome("a", busy, None)
    assert 429 not in released and 200 not in released
    assert outcome("b", busy, 2027) == outcome("c", busy, None, handle_errors=True) == (429, 200)
    assert outcome("d", busy, 2027, handle_errors=False) == released
    assert outcome("e", ValueError(), 2027) == released
