"""A guess may warn, but it neither repeats nor stops a correct program."""

import sqlite3
import uuid
from contextlib import closing
from dataclasses import dataclass, field
from datetime import date, timedelta
from types import SimpleNamespace

import httpx
import pytest
from pydantic import BaseModel, Field
from recorder import ended, eventually, start_run

from handfast import Aborted, Handfast, Refused, Saga
from handfast.testing import Node

ONCE = {"retry": {"attempts": 1}}
LAUNCH = date.today() - timedelta(90)


@pytest.fixture(scope="module")
def hf():
    with Node() as node, Handfast(node.url, timeout=60) as hf:
        yield hf


@pytest.fixture
def saga():
    return Saga(f"s{uuid.uuid4().hex}", version=1, on_exhausted="abort")


def warnings_with(caplog, text):
    return [one for one in caplog.messages if text in one]


class Receipt(BaseModel):
    id: int
    rate: float = 1
    pin: str = Field(exclude=True)


def with_itself():
    value = {"id": 7}
    value["parent"] = value
    return value


@pytest.mark.parametrize(
    ("value", "arrives", "path"),
    [
        ({"counts": {101: 2}}, {"counts": {"101": 2}}, ".counts"),
        ({"id": 7, "pdf": [b"%PDF"]}, {"id": 7, "pdf": [None]}, ".pdf.0"),
        (Receipt(id=7, pin="1"), {"id": 7, "rate": 1}, ""),
        (Receipt(id=7, pin="1", rate=float("nan")), {"id": 7, "rate": None}, ".rate"),
        (with_itself(), {"id": 7, "parent": None}, ".parent"),
        (httpx.Response(201), None, ""),
        (SimpleNamespace(status="paid"), None, ""),
    ],
)
def test_an_output_travels_as_its_json_with_one_warning(hf, saga, caplog, value, arrives, path):
    seen = []
    charge = saga.external(lambda: seen.append("charged") or value, name="charge", **ONCE)
    charge.undo(lambda: seen.append("refunded"))
    saga.external(
        lambda charge: seen.append(charge),
        name="ship",
        only_if="charge != null",
        compensation="easy",
    )
    saga.wait("never", require="false")
    with hf.worker(saga):
        for _ in range(2):
            assert ended(hf, start_run(hf, saga)) == "aborted"
    assert seen == ["charged", arrives, "refunded"] * 2
    assert len(warnings_with(caplog, f"`the result of charge{path}`")) == 1


def test_an_undo_that_needs_a_missing_part_waits_for_an_operator(hf, saga, caplog):
    seen = []

    @saga.external(**ONCE)
    def charge() -> Receipt:
        seen.append("charged")
        return Receipt(id=7, pin="1")

    charge.undo(lambda output: seen.append(output))
    saga.external(lambda charge: seen.append(charge), name="ship")
    with hf.worker(saga):
        with pytest.raises(Aborted) as aborted:
            hf.run_saga(saga)
        assert aborted.value.body["code"] == "bad_input"
        eventually(lambda: hf.get(aborted.value.gid)["branches"][0]["state"] == "stuck")
    assert seen == ["charged"] and warnings_with(caplog, "pin: Field required")


@pytest.mark.parametrize(("is_read", "outcome"), [(True, "aborted"), (False, "committed")])
def test_a_transaction_rolls_back_if_its_undo_would_lack_the_row(
    hf, saga, caplog, tmp_path, is_read, outcome
):
    def connect():
        return sqlite3.connect(tmp_path / "shop.db")

    @saga.transaction(**ONCE)
    def book(db):
        db.execute("INSERT INTO booking VALUES (7)")
        return SimpleNamespace(id=7)

    book.undo((lambda output: None) if is_read else lambda: None)
    with closing(connect()) as db:
        db.execute("CREATE TABLE booking (id int)")
        with hf.worker(saga, database=connect):
            assert ended(hf, start_run(hf, saga)) == outcome
        assert db.execute("SELECT id FROM booking").fetchall() == ([] if is_read else [(7,)])
    assert "such as an id" in caplog.text


@dataclass
class Report:
    status: int
    detail: object = None


def test_only_a_returned_failure_fails_a_step(hf, saga):
    failures = [httpx.Response(402), (httpx.Response(200), 409), Report(1, {"a": OSError()})]
    failures += [Refused("declined"), Refused]
    data = [{"status": 404, "error": "none"}, Report(500), ("EUR", 450), {1, 2}]
    saga.external(lambda input: [*failures, *data][input["at"]], name="charge", **ONCE)
    with hf.worker(saga):
        outcomes = [ended(hf, start_run(hf, saga, {"at": at})) for at in range(9)]
    assert outcomes == ["aborted"] * 5 + ["committed"] * 4


def with_literal(input):
    if input["free"]:
        return {"free": True}


def with_call(input):
    if input["free"]:
        return dict(free=True)  # noqa: C408


def with_type() -> int:
    return 1


@pytest.mark.parametrize("card", [with_literal, with_call])
def test_a_comparison_with_null_is_refused_at_the_start(hf, saga, card):
    saga.external(card, name="card", on_refusal="continue", compensation="easy")
    saga.external(lambda: None, name="invoice", only_if="card == null")
    with pytest.raises(ValueError, match=r"`refused\(card\)` or `ran\(card\)`"):
        hf.worker(saga).start()


@pytest.mark.parametrize(
    ("card", "condition"),
    [
        (with_type, "card == null"),
        (with_literal, "refused(card)"),
        (with_literal, "!ran(card) && input.free != null"),
    ],
)
def test_a_clear_condition_is_accepted(hf, saga, card, condition):
    sent = []
    saga.external(card, name="card", on_refusal="continue", compensation="easy")
    saga.external(lambda: sent.append(1), name="invoice", only_if=condition)
    with hf.worker(saga):
        hf.run_saga(saga, {"free": False})
    assert sent == []


@dataclass
class Terms:
    since: date = LAUNCH
    until: date = field(default_factory=lambda: LAUNCH)


def test_a_constant_default_may_be_a_recent_date(hf, caplog):
    saga = Saga("terms", version=1, input=Terms)
    saga.wait("terms", signal="agreed", within="1d")

    @saga.external
    def book(input, terms: Terms) -> bool:
        return input == terms == Terms()

    with hf.worker(saga):
        for start in (saga, "terms", "terms"):
            run = hf.start_saga(start, {})
            run.signal("agreed", {})
            assert run.output(book)
    assert len(warnings_with(caplog, "`terms.since`")) == 1


def test_every_finding_is_logged_when_the_saga_is_stored(hf, saga, caplog):
    for name in ("reserve", "charge", "ship"):
        saga.external(with_type, name=name, compensation="none")
    with hf.worker(saga):
        findings = hf.apply_saga(saga.definition(), literal_strings=False)["findings"]
    assert len(findings) > 1
    for one in findings:
        lines = warnings_with(caplog, one["message"])
        assert any(f"`{saga}`" in line and one["code"] in line for line in lines)
