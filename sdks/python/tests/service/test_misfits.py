"""A value that does not fit cancels no run, and an output that is lost skips no undo."""

import contextlib
import uuid
from dataclasses import dataclass, field

import flask
import pytest
from beds import Sqlite, install

from handfast import Aborted, Refused, Saga
from handfast.flask import Steps
from handfast.testing import SagaTest

pytestmark = pytest.mark.parametrize("resource", [None, "shop"])
ONCE = {"retry": {"attempts": 1}}
PLAIN = {"compensation": "none"}


@dataclass
class Order:
    country: str

    def __post_init__(self):
        if self.country != "NO":
            raise ValueError("no such country")


@dataclass
class Ticket:
    id: uuid.UUID = field(default_factory=uuid.uuid4)


@pytest.fixture
def served(tmp_path):
    install(db := Sqlite(tmp_path / "db"))

    def serve(*sagas):
        if sagas[0].resource == "workers":
            return SagaTest(sagas, database=db.connect)
        steps = Steps(db.connect, secret=False)
        steps.mount(flask.Flask(__name__), *sagas)
        return SagaTest(steps)

    return serve


def settled(test, saga, input=None, signal=None):
    gid = uuid.uuid4().hex
    with contextlib.suppress(Aborted):
        test.hf.start_saga(saga.name, input or {}, gid)
    if signal is not None:
        test.hf.signal(gid, "paid", signal)
    return test.settle(gid)


def sagas_with_misfits(resource, **options):
    def new(name, **own):
        return Saga(name, version=1, resource=resource, deadline="1d", **own, **options)

    def count(value: int): ...
    def each(item: int): ...

    input, output, item, signal = (
        new("input", input=Order),
        new("output"),
        new("item"),
        new("signal"),
    )
    input.external(lambda input: None, name="ship", **ONCE)
    output.external(lambda: "seven", name="value", **PLAIN)
    output.external(count, **ONCE)
    item.external(each, for_each="['seven']", **ONCE, **PLAIN)
    signal.wait("value", signal="paid", within="1h")
    signal.transaction(count, **ONCE)
    return input, output, item, signal


@pytest.mark.parametrize("on_exhausted", [None, "abort"])
def test_a_value_that_does_not_fit_is_a_refusal_only_with_abort(served, resource, on_exhausted):
    sagas = sagas_with_misfits(resource, on_exhausted=on_exhausted)
    with served(*sagas) as test:
        for saga in sagas:
            run = settled(test, saga, {"country": "SE"}, "7" if saga.name == "signal" else None)
            if on_exhausted:
                assert run["reason"]["body"]["code"] == "bad_input", saga
            else:
                assert run["branches"][-1].get("waits_for") == "operator", saga
                assert "bad_input" in run["branches"][-1]["last_answer"], saga


def test_a_generated_default_is_still_refused(served, resource):
    saga = Saga("order", version=1, resource=resource, input=Ticket)
    saga.external(lambda input: None, name="ship")
    with served(saga) as test:
        assert settled(test, saga)["reason"]["body"]["code"] == "bad_input"


@pytest.mark.parametrize(
    "output", [object(), {"charge": object()}, [7, float("nan")]], ids=["whole", "field", "item"]
)
def test_an_undo_does_not_run_without_the_output_that_it_takes(served, resource, output):
    saga, taken = Saga("order", version=1, resource=resource), []
    saga.external(lambda: output, name="charge").undo(lambda output: taken.append("undo"))

    @saga.external
    def ship(charge):
        taken.append(charge)
        raise Refused("no courier")

    with served(saga) as test:
        run = settled(test, saga)
    assert run["branches"][0]["state"] == "stuck"
    assert "JSON could not hold" in str(run["branches"][0])
    assert taken == [{object: None, dict: {"charge": None}, list: [7, None]}[type(output)]]


def test_an_undo_that_needs_no_output_runs(served, resource):
    saga = Saga("order", version=1, resource=resource)
    saga.external(lambda: object(), name="charge").undo(lambda key: None)
    saga.wait("never", require="1 < 0")
    with served(saga) as test:
        assert settled(test, saga)["state"] == "aborted"
