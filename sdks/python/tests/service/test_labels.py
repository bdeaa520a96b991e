"""Finding runs, the names of failing functions, and callers after a restart."""

from dataclasses import dataclass
from datetime import datetime, timedelta

import flask
import httpx
import pytest
from beds import Sqlite, install
from recorder import ended

from handfast import (
    Aborted,
    AsyncHandfast,
    BadRequest,
    Handfast,
    Saga,
    Template,
    Unknown,
    Unreachable,
)
from handfast.flask import Steps

ANN = "ann+1&a=%20 {{ü}}@example.test"


@dataclass
class Booking:
    customer: str


def problem(status, code):
    return status, {
        "type": "about:blank",
        "status": status,
        "code": code,
        "title": "",
        "detail": "",
    }


def test_an_order_is_found_and_its_callers_follow_its_restart(hf, handfast_node):
    labels = {"customer": Template("{{input.customer}}"), "desk": "web", "note": "x"}
    booking = Saga("booking", version=1, input=Booking, labels=labels, on_exhausted="abort")

    @booking.external(retry={"attempts": 1}, undo_retry={"first_ms": 1})
    def charge(gid):
        if gid == "b-1":
            raise ValueError("a bug")

    @charge.undo
    def refund(call):
        if call.attempt == 1:
            raise ValueError("the bank is closed")

    booking.add({"name": "go", "kind": "wait", "signal": "go", "within": "1h"})
    with hf.worker(booking):
        with pytest.raises(Aborted):
            hf.run_saga(booking, Booking(ANN), "b-1", labels={"desk": "{{gid}}", "note": None})
        assert ended(hf, "b-1") == "aborted"
        [line] = hf.list_runs(saga="booking", labels={"customer": ANN, "desk": "{{gid}}"})
        assert line["labels"] == {"customer": ANN, "desk": "{{gid}}"}
        names = {one["verb"]: one["function"] for one in hf.get("b-1")["step_failures"]}
        assert names == {"do": "charge", "undo": "refund"}

        url = f"{handfast_node.url}/v1/transactions/b-1:restart"
        httpx.post(url, json={"reason": "fixed"}, trust_env=False).raise_for_status()
        assert hf.start_saga(booking, Booking(ANN), "b-1").gid == "b-1:try2"
        hf.signal("b-1", "go")
        assert hf.wait("b-1").gid == "b-1:try2"
        assert hf.run_saga(booking, Booking(ANN), "b-1").gid == "b-1"
        assert hf.get("b-1")["outcome"] == "aborted"


@pytest.mark.anyio
async def test_a_block_is_found_by_label_and_time(handfast_node):
    labels = {"payer": ANN}
    yesterday = datetime.now() - timedelta(days=1)
    async with AsyncHandfast(handfast_node.url) as hf:
        async with hf.transaction(labels=labels) as tx:
            pass
        assert [one["gid"] async for one in hf.list_runs(labels=labels, since=yesterday)] == [
            tx.gid
        ]
        assert not [one async for one in hf.list_runs(labels=labels, until=yesterday)]
        with pytest.raises(BadRequest, match=r"payer.*bad_label"):
            async with hf.transaction(labels={"payer": "x" * 257}):
                pass
        with pytest.raises(TypeError, match="`payer` has the type Template"):
            await hf.start_saga("booking", labels={"payer": Template("{{gid}}")})


def test_no_labels_are_not_sent(recorder):
    assert "labels" not in Saga("a", version=1, labels={}).definition()
    recorder.answer = lambda _: (200, {"gid": "a", "outcome": "committed"})
    with Handfast(recorder.url) as hf:
        hf.run_saga("a", gid="a", labels={})
        hf.submit([], "a", labels={})
    assert ["labels" in request.body for request in recorder.requests] == [False, False]


def test_a_list_passes_empty_pages_and_fails_if_it_is_incomplete(recorder):
    first = {"transactions": [], "next": "2", "unchecked": ["node b"]}
    last = {"transactions": [{"gid": "a"}]}
    recorder.answer = lambda request: (200, last if "after=2" in request.path else first)
    with Handfast(recorder.url) as hf:
        runs = hf.list_runs()
        assert next(runs) == {"gid": "a"}
        with pytest.raises(Unreachable, match="node b"):
            next(runs)


def test_a_missing_next_try_is_unknown(recorder):
    first = 200, {"gid": "a", "outcome": "aborted", "restarted_as": "a:try2"}
    recorder.answer = lambda request: problem(404, "not_found") if "try2" in request.path else first
    with Handfast(recorder.url) as hf, pytest.raises(Unknown, match="tried again as `a:try2`"):
        hf.wait("a")


def test_a_route_names_the_function_unless_it_is_anonymous(tmp_path):
    saga = Saga("order", version=1, resource="shop")
    charge = saga.external(lambda: 1 / 0, name="charge")

    @charge.undo
    def zurück():
        raise ValueError("the bank is closed")

    database = Sqlite(tmp_path / "db")
    install(database)
    app = flask.Flask(__name__)
    Steps(database.connect, secret=False).mount(app, saga)
    for kind, name in [("do", None), ("undo", "zur%C3%BCck")]:
        call = {"transaction": "a", "branch": "a", "call": kind, "attempt": "1"}
        headers = {f"handfast-{field}": value for field, value in call.items()}
        headers["idempotency-key"] = kind
        response = app.test_client().post(
            "/handfast/sagas/order/1/charge", json={}, headers=headers
        )
        assert (response.status_code, response.headers.get("handfast-function")) == (500, name)
