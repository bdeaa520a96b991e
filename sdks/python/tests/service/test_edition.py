"""The defaults that were once an edition's, and versions that are stored without one."""

import uuid

import flask
import httpx
import pytest
from beds import Sqlite, install
from recorder import Recorder, eventually
from test_functions import PATH, headers

from handfast import AsyncHandfast, Call, Handfast, Refused, Saga, Template, Unreachable
from handfast._workers import old_rows
from handfast._workers.attempt import Attempt
from handfast.flask import Steps
from handfast.testing import Node, SagaTest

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
        with pytest.raises(ValueError, match="the only edition is 2027"):
            make(edition=edition)


def test_the_edition_has_no_effect():
    definition = saga_with_a_step("order").definition()
    assert definition == saga_with_a_step("order", edition=2027).definition()
    assert definition["edition"] == 2027


def test_the_strings_of_a_stored_definition_are_templates(node, name):
    message = {"to": "late", "type": "Late", "data": "{{input.correlationid}}"}
    expect = {"A": {"one_of": ["B"], "within_ms": 1000}}
    flow = {"start": "A", "expect": expect, "completed": ["B"]}
    flow["on_overdue"] = {"resource": "events", "message": message}
    step = {"name": "a", "resource": "shop", "kind": "step", "do": "POST /{{input.id}}"}
    with Handfast(node.url) as hf:
        saga = hf.apply_saga({"name": name, "version": 1, "branches": [step]})["definition"]
        action = hf.flows.apply({"flow": name, **flow})["definition"]["on_overdue"]
    assert saga["branches"][0]["do"]["call"] == step["do"]
    assert action["message"]["data"] == message["data"]


def test_a_route_registers_without_the_node(handfast_node, db):
    handfast_node.kill()
    steps = Steps(db.connect, secret=False)
    steps.mount(flask.Flask(__name__), saga_with_a_step("order", resource="shop"))
    hf = Handfast(handfast_node.url, timeout=0, start_without_node=False)
    with hf, pytest.raises(Unreachable):
        steps.register(hf)
    with Handfast(handfast_node.url, timeout=0) as hf:
        assert steps.register(hf) == []


def test_a_worker_keeps_the_barriers_outputs_only_on_request(node, db):
    with Handfast(node.url) as hf:
        saga = saga_with_a_step("order")
        worker = hf.worker(saga, database=db.connect, remove_barrier_rows_after=None)
    assert worker._dispatcher._old_rows is None


@pytest.mark.parametrize(("retention_days", "age"), [(7, "73h"), (1, "13h")])
def test_old_rows_are_blanked_before_the_node_forgets(db, monkeypatch, retention_days, age):
    monkeypatch.setattr(old_rows, "_PASSES_PER_PERIOD", 10**9)
    monkeypatch.setattr(old_rows, "_SECONDS_BETWEEN_PASSES_MIN", 0.01)
    saga, kept = saga_with_a_step("order"), {"retention_ms": retention_days * DAY * 1000}
    with SagaTest(saga, settings=kept, database=db.connect) as test:
        test.hf.start_saga(saga, gid="a")
        assert test.settle("a")["state"] == "committed"
        test.advance(age)
        eventually(lambda: db.run(f"SELECT 1 FROM handfast_barrier WHERE seen_ms > {10**15}"))
    assert rows_of(db) == 1


def optional_card(name, condition):
    saga = Saga(name, version=1)
    saga.external(lambda: None, name="card", on_refusal="continue", compensation="none")
    saga.external(lambda: 7, name="bill", only_if=condition)
    return saga


def store_without_edition(node, saga):
    """As an SDK of 0.6.0 does."""
    definition = dict(saga._unchecked_definition())
    del definition["edition"]
    httpx.put(f"{node.url}/v1/sagas/{saga.name}", json=definition).raise_for_status()


def test_a_new_version_asks_for_ran_where_null_would_need_a_guess(node, name):
    with Handfast(node.url) as hf:
        with pytest.raises(ValueError, match=r"`ran\(card\)`"):
            hf.worker(optional_card(name, "card == null")).start()
        saga = optional_card(name, "ran(card) && card == null")
        with hf.worker(saga):
            assert hf.run_saga(saga).output("bill") == 7


def test_a_version_without_an_edition_keeps_its_keys(node, name):
    saga, keys = Saga(name, version=1), []

    @saga.external
    def charge(key, call):
        keys.append((key, f"{call.gid}/{call.branch}"))
        raise Refused("no")

    charge.undo(lambda key, call: keys.append((key, f"{call.gid}/{call.branch}")))
    store_without_edition(node, saga)
    with Handfast(node.url) as hf:
        run = hf.start_saga(saga)
        with hf.worker(saga):
            eventually(lambda: hf.get(run.gid)["state"] == "aborted")
    assert [key for key, _ in keys] == [keys[0][1]] * 2
    assert "edition" not in httpx.get(f"{node.url}/v1/sagas/{name}").json()["definition"]


@pytest.mark.parametrize("library", ["worker", "route"])
def test_null_tests_of_a_version_without_an_edition_keep_their_meaning(db, library):
    saga = Saga("order", version=1, **({"resource": "shop"} if library == "route" else {}))
    saga.external(lambda: None, name="a", on_refusal="continue", compensation="none")
    saga.external(lambda: 7, name="bill", only_if="a == null")
    if library == "route":
        app = flask.Flask(__name__)
        Steps(db.connect, secret=False).mount(app, saga)
        outputs = [
            app.test_client().post(PATH, json={}, headers=headers(gid) | {"idempotency-key": key})
            for gid, key in [("plain", "a/do"), ("uuid", str(uuid.uuid4()))]
        ]
        assert [one.json for one in outputs] == [{"handfast.nothing": True}, None]
        return
    with Node() as node, Handfast(node.url) as hf:
        store_without_edition(node, saga)
        with hf.worker(saga):
            assert hf.run_saga(saga).output("bill") is None


@pytest.mark.parametrize(
    ("sent", "is_plain"), [("a/do", True), ("a/do/1", True), ("ab/do", False), ("1-2", False)]
)
def test_on_a_route_the_header_decides_the_form_of_a_key(db, sent, is_plain):
    saga, app, keys = Saga("order", version=1, resource="shop"), flask.Flask(__name__), []

    @saga.external
    def a(key):
        keys.append(key)
        raise Refused("no")

    # The SDK runs this undo by itself, without a call from the node.
    a.undo(lambda key: keys.append(key))
    Steps(db.connect, secret=False).mount(app, saga)
    app.test_client().post(PATH, json={}, headers=headers("g") | {"idempotency-key": sent})
    assert keys == ["g/a" if is_plain else Call("g", "a", "do").uuid_key] * 2


def test_a_call_without_a_key_asks_for_a_newer_node():
    fields = {"lease": "l", "saga": "s", "version": 1, "step": "a", "verb": "do", "timeout_ms": 1}
    with pytest.raises(RuntimeError, match="upgrade the node"):
        Attempt(fields, 0).call()


def test_a_branch_may_be_named_uuid_key(node, name):
    saga = Saga(name, version=1)
    saga.external(
        lambda call, key, uuid_key: call.uuid_key == uuid_key == key,
        name="uuid_key",
        compensation="none",
    )
    saga.external(lambda uuid_key: uuid_key, name="next")
    with Handfast(node.url) as hf, hf.worker(saga):
        assert hf.run_saga(saga).output("next") is True


def test_a_handlers_uuid_key_is_that_of_its_branch():
    do, undo = Call("a", "b", "do"), Call("a", "b", "undo", attempt=2)
    assert do.uuid_key == undo.uuid_key == "c14cddc0-33f6-4b9d-aa80-ea675cf280a0"


def test_the_node_accepts_what_the_sdk_generates(handfast_sagas, db):
    child = saga_with_a_step("child")
    saga = Saga("parent", version=1, resource="shop", deadline="1d")
    saga.external(lambda item: item, name="each", for_each="[1, 2]").undo(lambda output: None)
    saga.transaction(lambda each: None, name="book").undo(lambda: None)
    saga.start_saga(child, {}, Template("child-{{gid}}"))
    saga.after_abort(lambda book, reason: None, name="apologise")
    steps = Steps(db.connect, secret=False)
    steps.mount(flask.Flask(__name__), saga)
    test = handfast_sagas(child, steps, database=db.connect)
    test.hf.start_saga(saga, gid="a")
    assert [test.settle(gid)["state"] for gid in ("a", "child-a")] == ["committed"] * 2
