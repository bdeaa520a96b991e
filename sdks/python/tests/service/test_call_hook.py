"""The caller's trace, and the hook around each call."""

import contextlib
import contextvars

import flask
import pytest
from beds import Sqlite, install

from handfast import Call, Refused, Saga
from handfast._parent import current_parent
from handfast._serving.call_hook import around
from handfast.flask import Steps

TRACE = "0af7651916cd43dd8448eb211c80319c"
PARENT = f"00-{TRACE}-b7ad6b7169203331-01"


@pytest.fixture
def connect(tmp_path):
    install(database := Sqlite(tmp_path / "db"))
    return database.connect


@pytest.mark.parametrize("resource", [None, "shop"])
@pytest.mark.parametrize("kind", ["external", "transaction"])
def test_the_hook_sees_all_and_changes_no_result(handfast_sagas, connect, resource, kind):
    saga = Saga("order", version=1, resource=resource)
    bug = ValueError("a bug")
    seen = []

    @contextlib.contextmanager
    def hook(call):
        seen.append((call.gid, call.saga, call.step, call.verb, TRACE in call.traceparent))
        if call.attempt == 1:
            raise Refused("not the function's")
        try:
            yield
        except ValueError as error:
            seen.append(error)
        else:
            raise KeyError

    @getattr(saga, kind)(retry={"first_ms": 1})
    def pay(call):
        if call.attempt == 2:
            raise bug
        return call.traceparent

    if resource:
        steps = Steps(connect, secret=False, around_call=hook)
        steps.mount(flask.Flask(__name__), saga)
        test = handfast_sagas(steps)
    else:
        test = handfast_sagas(saga, database=connect, around_call=hook)
    assert TRACE in test.hf.run_saga(saga, {}, "a", traceparent=PARENT).output(pay)
    call = "a", "order", "pay", "do", True
    assert seen == [call, call, bug, call]


def test_a_plain_handler(connect):
    seen = []
    steps = Steps(
        connect, secret=False, around_call=lambda call: contextlib.nullcontext(seen.append(call))
    )
    app = flask.Flask(__name__)
    app.post("/pay")(steps.handler(lambda call, db: [call.traceparent, call.tracestate]))
    call = {"transaction": "a", "branch": "b", "call": "do", "attempt": "1"}
    headers = {f"handfast-{name}": value for name, value in call.items()}
    headers |= {"idempotency-key": "k", "traceparent": PARENT, "tracestate": "a=1"}
    assert app.test_client().post("/pay", headers=headers).json == [PARENT, "a=1"]
    assert [(one.saga, one.step, one.tracestate) for one in seen] == [(None, "b", "a=1")]
    assert "trace" not in Call.from_headers(headers).dumps()


def test_a_thread_that_outlives_its_step_has_no_parent():
    call = Call("order-1", "b", "do", 1)
    with around(None, call):
        # As the thread of a pool gets it, where threads inherit their context.
        inherited = contextvars.copy_context()
        assert inherited.run(current_parent) == "order-1"
    assert inherited.run(current_parent) is None
