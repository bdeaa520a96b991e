"""A step's `limit`, and `RetryLater`. The conformance suite has what all workers share."""

import asyncio
import logging
import math
import pickle
from datetime import timedelta

import flask
import pytest
from beds import Sqlite, credit, install

from handfast import Handfast, RetryLater, Saga
from handfast._io import block
from handfast.flask import Steps
from handfast.testing import Node, SagaTest

LIMIT = {"concurrency": 3, "rate": "5/s"}
ONCE = {"retry": {"attempts": 1, "within": "10m"}}


@pytest.fixture
def db(tmp_path):
    database = Sqlite(tmp_path / "db")
    install(database)
    return database


@pytest.fixture(params=["worker", "route"])
def saga(request):
    return Saga("order", version=1, resource="shop" if request.param == "route" else None)


def served(saga, db):
    if saga.resource == "workers":
        return SagaTest(saga, database=db.connect)
    steps = Steps(db.connect, secret=False)
    steps.mount(flask.Flask(__name__), saga)
    return SagaTest(steps)


def limited(limit, **fields):
    saga = Saga("limited", version=1, **fields)
    saga.external(lambda: None, name="charge", limit=limit)
    saga.after_commit(lambda: None, name="mail", limit=limit)
    return saga


def stored_limits(hf):
    definition = block(hf._link.json("GET", "/v1/sagas/limited"))["definition"]
    steps = definition.get("defaults", {}).get("steps", {})
    return {name: options["limit"] for name, options in steps.items() if "limit" in options}


def register(hf, saga, db):
    if saga.resource == "workers":
        with hf.worker(saga):
            return
    steps = Steps(db.connect, secret=False)
    steps.mount(flask.Flask(__name__), saga)
    steps.register(hf)


def test_a_limit_is_in_its_branch_and_none_changes_nothing():
    saga = limited(LIMIT)
    saga.step("pay", "payments", "POST /charges", limit=LIMIT)
    saga.deliver("mailer", "POST /mails", name="note", limit=LIMIT)
    assert [branch["limit"] for branch in saga.definition()["branches"]] == [LIMIT] * 4
    assert "limit" not in str(limited(None).definition()).replace("limited", "")
    with pytest.raises(TypeError, match="did you mean `concurrency`"):
        limited({"concurency": 3})
    with pytest.raises(TypeError, match=r'write `limit=\{"concurrency": 3\}`'):
        limited(3)


@pytest.mark.parametrize("resource", [None, "shop"])
def test_start_up_adds_changes_and_removes_a_limit(resource, db, recorder):
    with Node({"shop": f"service+{recorder.url}"}) as node, Handfast(node.url) as hf:
        for limit in [None, LIMIT, {"concurrency": 1}, None]:
            register(hf, limited(limit, resource=resource), db)
            assert stored_limits(hf) == ({"charge": limit, "mail": limit} if limit else {})
        defaults = {"steps": {"mail": {"limit": LIMIT}}}
        register(hf, limited(None, resource=resource, defaults=defaults), db)
        assert stored_limits(hf) == {"mail": LIMIT}


def test_a_limit_changes_in_a_version_that_an_earlier_sdk_has_stored(db, monkeypatch):
    earlier = {"description": "as an earlier SDK wrote it"}
    monkeypatch.setattr(Saga, "_earlier_definition", lambda saga: saga.definition() | earlier)
    with Node() as node, Handfast(node.url) as hf:
        hf.apply_saga(limited(None).definition() | earlier, literal_strings=False)
        register(hf, limited(LIMIT), db)
        assert stored_limits(hf) == {"charge": LIMIT, "mail": LIMIT}


def test_a_token_that_cannot_store_starts_and_warns_of_another_limit(db, caplog):
    tokens = {"operate": "operate-0123456789abcdef", "write": "write-0123456789abcdef"}
    settings = {f"auth.tokens.{role}.role": role for role in tokens}
    settings |= {f"auth.tokens.{role}.token_env": role.upper() for role in tokens}
    env = {role.upper(): token for role, token in tokens.items()}
    with (
        Node(settings=settings, env=env) as node,
        Handfast(node.url, token=tokens["operate"]) as operator,
        Handfast(node.url, token=tokens["write"]) as writer,
    ):
        register(operator, limited({"concurrency": 3}), db)
        register(writer, limited({"concurrency": 3, "rate": None}), db)
        assert "`limit`" not in caplog.text
        register(writer, limited(LIMIT), db)
        assert "`limit`" in caplog.text and "`operate`" in caplog.text
        assert stored_limits(operator)["charge"] == {"concurrency": 3}


def test_retry_later_takes_only_a_duration():
    times = [90, 90.0, timedelta(seconds=90), "1m30s"]
    assert {RetryLater(time).after for time in times} == {90}
    copy = pickle.loads(pickle.dumps(RetryLater(0, "the quota is used up")))
    assert (copy.after, str(copy)) == (0, "the quota is used up")
    for wrong in [-1, math.nan, math.inf, timedelta(seconds=-1), "soon", None]:
        with pytest.raises(ValueError, match="`after`"):
            RetryLater(wrong)


def test_retrying_later_waits_uses_no_attempt_and_is_no_error(saga, db, caplog):
    @saga.transaction(**ONCE, compensation="easy")
    def book(db):
        db.execute("UPDATE card SET credit = credit - 1")

    charge = saga.external(lambda: None, name="charge", **ONCE)
    mail = saga.after_commit(lambda: None, name="mail")
    with served(saga, db) as test:
        # Start-up has logged the findings about the definition.
        caplog.clear()
        for function in (book, charge, mail):
            test.fail(function, RetryLater("2m"), times=2, after_work=True)
        began = test.node.advance(0)
        test.hf.start_saga(saga, {}, "a")
        assert test.settle("a")["state"] == "committed"
        assert test.node.advance(0) - began >= timedelta(minutes=12)
    assert (len(test.calls), credit(db)) == (9, 999)
    assert [one for one in caplog.records if one.exc_info or one.levelno > logging.INFO] == []


def test_a_step_that_is_put_off_beyond_its_time_is_undone(saga, db):
    @saga.external(**ONCE, on_exhausted="abort")
    def charge():
        raise RetryLater(1e30)

    @charge.undo
    def refund():
        pass

    with served(saga, db) as test:
        test.fail(refund, RetryLater(1), times=1)
        test.hf.start_saga(saga, {}, "a")
        run = test.settle("a")
    assert (run["state"], run["reason"]["code"]) == ("aborted", "step_timeout")
    assert test.calls == ["charge", "refund", "refund"]


def test_a_group_of_tasks_that_all_ask_to_retry_waits_for_the_longest():
    saga = Saga("order", version=1)

    async def put_off(after):
        raise RetryLater(after)

    @saga.external(**ONCE)
    async def charge(call):
        async with asyncio.TaskGroup() as tasks:
            for after in ["1s", "4m"] * (call.attempt == 1):
                tasks.create_task(put_off(after))

    with SagaTest(saga) as test:
        began = test.node.advance(0)
        test.hf.start_saga(saga, {}, "a")
        assert test.settle("a")["state"] == "committed"
        assert test.node.advance(0) - began >= timedelta(minutes=4)


def test_a_plain_handler_responds_that_it_is_in_progress(db):
    app = flask.Flask(__name__)

    @app.post("/charges")
    @Steps(db.connect, secret=False).handler
    def charge(call, db):
        raise RetryLater(1.5, "a secret")

    call = {"transaction": "a", "branch": "a", "call": "do", "attempt": "1"}
    headers = {f"handfast-{field}": value for field, value in call.items()}
    response = app.test_client().post("/charges", headers=headers | {"idempotency-key": "k"})
    marks = response.headers["handfast-answer"], response.headers["retry-after"]
    assert (response.status_code, marks) == (425, ("in-progress", "1.5"))
    assert "secret" not in response.text
