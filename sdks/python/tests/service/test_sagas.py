"""Sagas in code, as far as they are Python's own. The conformance suite has the contract."""

import json
import os
import re
import socket
import subprocess
import sys
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace

import flask
import httpx
import pydantic
import pytest
from beds import Sqlite, add, credit, install, source_of
from fastapi import FastAPI
from recorder import ended, eventually, start_run

import handfast.fastapi
from handfast import (
    Aborted,
    BadRequest,
    Handfast,
    MissingHandlers,
    Saga,
    Template,
    barrier,
    sql,
)
from handfast._db.connection import finish
from handfast.flask import Steps
from handfast.testing import Node, binary

DOCS = Path(__file__).parents[4] / "docs/reference"
SECRET = "0123456789abcdef"
BILLING = """
def send_invoice(amount, reference):
    print("sent", amount, reference, flush=True)

def void_invoice(reference):
    print("void", reference, flush=True)
"""


def examples(page, title=None):
    text = (DOCS / page).read_text()
    text = text.split(f"\n## {title}\n")[1].split("\n## ")[0] if title else text
    return re.findall(r"```python\n(.*?)```", text, re.DOTALL)


def new_saga(version=1, **fields):
    return Saga("order", version=version, resource="shop", **fields)


def mounted(database, *sagas):
    steps = Steps(database.connect, secret=False)
    steps.mount(flask.Flask(__name__), *sagas)
    return steps


@pytest.fixture
def database(tmp_path):
    database = Sqlite(tmp_path / "db")
    install(database)
    return database


@pytest.fixture
def shop(tmp_path, postgres):
    """The manual's first example as a file, and its environment."""
    (tmp_path / "shop.py").write_text(examples("sagas-in-code.md")[0])
    (tmp_path / "billing.py").write_text(BILLING)
    postgres.run("CREATE TABLE item AS SELECT 'book' AS id, 12 AS price, 5 AS free")
    postgres.run("CREATE TABLE parcel (id text)")
    return {"DATABASE": postgres.sqlalchemy(), "SIGNING_SECRET": SECRET}


def test_the_first_example_runs_as_one_file(shop, tmp_path, postgres):
    with socket.create_server(("127.0.0.1", 0)) as free:
        url = f"http://127.0.0.1:{(port := free.getsockname()[1])}"
    (tmp_path / "secret").touch(0o600)
    (tmp_path / "secret").write_text(SECRET)
    settings = {"resources.shop.signing_secret_file": tmp_path / "secret"}
    settings["recovery_interval_ms"] = 100
    with (
        Node({"shop": f"service+{url}"}, settings) as node,
        Handfast(node.url) as hf,
        httpx.Client(base_url=url, trust_env=False, timeout=60) as http,
    ):
        env = {**os.environ, **shop, "HANDFAST_SERVER": node.url, "PORT": str(port)}
        options = {"cwd": tmp_path, "env": env, "text": True, "stdout": subprocess.PIPE}
        with subprocess.Popen([sys.executable, "shop.py"], **options) as process:
            try:

                def is_up():
                    assert process.poll() is None
                    with socket.socket() as probe:
                        return probe.connect_ex(("127.0.0.1", port)) == 0

                eventually(is_up)
                for gid in ("paid", "unpaid"):
                    http.put(f"/orders/{gid}", json={"item": "book", "count": 2}).raise_for_status()
                    eventually(lambda gid=gid: hf.get(gid).get("waiting"))
                http.put("/orders/paid/payment").raise_for_status()
                assert ended(hf, "paid") == "committed"
                node.advance(3 * 86_400)
                assert ended(hf, "unpaid") == "aborted"
            finally:
                process.kill()
            said = [line.split() for line in process.stdout if line.startswith(("sent", "void"))]
        assert [words[:-1] for words in said] == [["sent", "24"], ["sent", "24"], ["void"]]
        assert said[0][-1] != said[1][-1] == said[2][-1]
        assert postgres.run("SELECT free, parcel.id FROM item, parcel") == [(3, "paid")]

        printing = subprocess.run([sys.executable, "-m", "handfast", "shop:order"], **options)
        for words in (["lint", "-", "--json"], ["test", "-", "--every-failure"], ["graph", "-"]):
            command = [binary(), "saga", *words]
            result = subprocess.run(command, input=printing.stdout, check=True, **options)
            assert "warning" not in result.stdout


def test_the_manual_s_test_and_options(shop, tmp_path, postgres, handfast_sagas, monkeypatch):
    for name, value in shop.items():
        monkeypatch.setenv(name, value)
    calls = SimpleNamespace(send_invoice=lambda **_: None, void_invoice=lambda **_: None)
    monkeypatch.setitem(sys.modules, "billing", calls)
    names = {"__name__": __name__}
    exec(examples("sagas-in-code.md")[0], names)
    with names["engine"].begin() as db:
        barrier.install(db)
    options, test = examples("python.md", "Sagas in code")
    exec(test, names)
    names["test_orders_that_fail"](handfast_sagas)
    assert postgres.run("SELECT free FROM item") == [(5,)]

    exec(options, names)
    steps = Steps(names["engine"], secret=False)
    steps.mount(flask.Flask(__name__), names["cart"])
    test = handfast_sagas(steps)
    lines = [names["Line"]("a", Decimal("0.10")), names["Line"]("b", Decimal("1000.20"))]
    test.hf.start_saga(names["cart"], names["Cart"](lines), "cart")
    test.settle("cart")
    test.hf.signal("cart", "approved")
    assert test.settle("cart")["state"] == "committed"
    assert test.hf.wait("cart").outputs["bill"] == Decimal("1000.30")
    names["engine"].dispose()


class Payment(pydantic.BaseModel):
    amount: Decimal

    @pydantic.field_validator("amount")
    @classmethod
    def is_even(cls, amount):
        assert amount != 13
        return amount


@dataclass
class Charge:
    amount: Decimal


def test_asyncio_with_models_failures_and_a_second_database(database, tmp_path, handfast_sagas):
    saga, seen, other = (
        new_saga(input=Payment, on_exhausted="abort"),
        [],
        Sqlite(tmp_path / "other"),
    )
    install(other)

    @saga.external
    async def charge(input) -> Charge:
        return Charge(input.amount)

    @charge.undo
    async def refund(output):
        seen.append(output)

    @saga.transaction(database=source_of(other, "async_session"))
    async def book(charge, db) -> int:
        seen.append(charge)
        await add(db, 1)
        return "no number" if charge.amount == 7 else 1

    steps = handfast.fastapi.Steps(source_of(database, "async_session"), secret=False)
    steps.mount(FastAPI(), saga)
    test = handfast_sagas(steps)

    def play(gid, amount):
        seen.clear()
        test.calls.clear()
        return test.settle(start_run(test.hf, saga, {"amount": Decimal(amount)}, gid))

    test.fail(book, OSError(), times=3, after_work=True)
    assert play("a", "12345678901234567890.10")["state"] == "committed"
    assert [str(one.amount) for one in seen] == ["12345678901234567890.10"] * 4
    assert (credit(database), credit(other)) == (1000, 1001)
    assert play("b", 13)["reason"]["body"]["code"] == "bad_input"
    assert (test.calls, seen) == (["charge"], [])
    # An output that is not of its declared type does not commit.
    assert play("c", 7)["reason"]["code"] == "step_timeout"
    assert (test.calls.count("book"), credit(other)) == (10, 1001)
    test.fail(charge, OSError())
    test.fail("refund", OSError(), times=1)
    assert play("d", 1)["state"] == "aborted"
    assert (test.calls[-2:], seen) == (["refund"] * 2, [None])


def test_a_later_version_reuses_a_step_and_start_up_explains(database, handfast_sagas):
    first, second, changed = new_saga(), new_saga(2), new_saga()

    @first.transaction
    def take(db):
        finish(add(db, -1))

    @take.undo
    def give(db):
        finish(add(db, 1))

    first.wait("paid", signal="paid", within="1d")
    second.transaction(take)
    second.wait("check", require="false")
    changed.transaction(take, retry={"attempts": 3})
    test = handfast_sagas(mounted(database, first, second))
    with pytest.raises(Aborted):
        test.hf.run_saga(second, {}, "b")
    test.settle("b")
    assert (test.calls, credit(database)) == (["take", "give"], 1000)

    test.hf.start_saga(first, {}, "a")
    with pytest.raises(
        MissingHandlers, match=r"`order@1` \(take\), which has open runs, such as a"
    ):
        mounted(database, second).register(test.hf)
    assert mounted(database, second).register(test.hf, ignore=["order@1"]) == []
    with pytest.raises(BadRequest, match=r"differs at `branches\.take\.retry\.attempts`"):
        mounted(database, changed).register(test.hf)
    with pytest.raises(ValueError, match="own version"):
        test.hf.start_saga(first, {}, version=2)


def test_the_role_write_recognises_every_spelling(database, tmp_path, postgres, recorder):
    defaults = {"retry": {"within": "10m", "cap": "1m"}, "responses": {"refused": [402]}}
    saga = new_saga(deadline=60, timeout="5s", locks=["a"], defaults=defaults, input=Payment)
    saga.transaction(
        lambda: None,
        name="a",
        retry={"first": "1s"},
        on_refusal="abort",
        after=[],
        compensation="easy",
    )
    saga.step("b", "shop", {"call": "POST /b"}, undo="DELETE /b", absent_is_undone=False)
    poll = {"every": "5s", "within": 9, "responses": {"done": ["200", "body.ok"]}}
    saga.step(
        "c",
        "shop",
        "POST /c",
        body={"n": Decimal("1.10"), "x": None, "f": 0.1},
        poll=poll,
        compensation="none",
    )
    saga.step("d", "db", sql("SELECT 1"), undo=sql("SELECT $1", [Template("{{gid}}")], rows=1))
    saga.wait("e", delay="1h30m", require={"that": "true"})
    saga.wait("f", signals=["x", "y"], within="1d", on_timeout="abort", only_if="true")
    saga.sql("g", "db", "SELECT $1, $2", [1, "a"], returns=False)
    saga.events("h", [{"stream": "s", "type": "T", "tags": [], "data": {"within": "1s"}}])
    saga.deliver("shop", "Told", {"a": []}, when="committed", delay="1d")
    settings = {}
    for role in ("operate", "write"):
        (tmp_path / role).touch(0o600)
        (tmp_path / role).write_text(role * 4)
        settings |= {f"auth.tokens.{role}.role": role}
        settings |= {f"auth.tokens.{role}.token_file": tmp_path / role}
    with Node({"db": postgres.url, "shop": f"service+{recorder.url}"}, settings) as node:
        for role in ("operate", "write"):
            with Handfast(node.url, token=role * 4) as hf:
                assert mounted(database, saga).register(hf) == []


def test_a_wait_can_drop_the_signals_that_it_does_not_take():
    saga = new_saga()
    saga.wait("paid", signal="paid", within="1d", unused="drop")
    saga.wait("sent", signal="sent", within="1d")
    paid, sent = saga.definition()["branches"]
    assert paid["unused"] == "drop"
    assert "unused" not in sent


def test_mistakes_in_a_declaration_name_their_cause(database):
    saga = new_saga()

    @saga.external(only_if="true")
    def gift() -> int:
        return 1

    def typo(gfit): ...
    def itself(itself): ...
    def no_list(item): ...
    def never_null(gift: int): ...
    def sure(output: int): ...
    def no_json(input: Path): ...
    async def awaits(): ...

    for declare, work, cause in [
        (saga.transaction, typo, "`gfit`, which is no earlier branch.*gift"),
        (saga.transaction, itself, "no earlier branch"),
        (saga.transaction, no_list, "`item`"),
        (saga.transaction, never_null, "is None if that branch is skipped"),
        (saga.after_abort, never_null, "is None if the run aborts before it"),
        (gift.undo, sure, "is None if no attempt of the step has returned"),
        (saga.transaction, no_json, "is not JSON"),
        (saga.transaction(name="key"), awaits, "no name for a branch"),
        (saga.external, gift, "has a branch `gift` already"),
        (new_saga(2).transaction, gift, "of another kind"),
        (saga.after_commit(lambda: None, name="tell").undo, typo, "is a delivery"),
    ]:
        with pytest.raises((TypeError, ValueError), match=cause):
            declare(work)
    assert gift() == 1
    saga.transaction(never_null, only_if="gift != null")
    with pytest.raises(ValueError, match="two sagas are called `order@1`"):
        mounted(database, saga, new_saga())
    app = flask.Flask(__name__)
    Steps(database.connect, secret=False).mount(app, saga)
    with pytest.raises(ValueError, match="mounted already"):
        Steps(database.connect, secret=False).mount(app, new_saga(2))
    saga.transaction(awaits)
    with pytest.raises(TypeError, match=r"`awaits` of `order@1` does not fit.*`def`"):
        mounted(database, saga)


def test_the_definition_is_printed_from_a_module_that_imports_models_of_django(tmp_path):
    (tmp_path / "settings.py").write_text('INSTALLED_APPS = ["django.contrib.contenttypes"]')
    (tmp_path / "sagas.py").write_text(
        "from django.contrib.contenttypes.models import ContentType\n"
        "from handfast import Saga\n"
        'order = Saga("order", version=1)\n'
        'order.external(lambda: None, name="charge")\n'
    )
    environment = os.environ | {"DJANGO_SETTINGS_MODULE": "settings"}
    command = [sys.executable, "-m", "handfast", "sagas:order"]
    printed = subprocess.check_output(command, cwd=tmp_path, env=environment)
    assert json.loads(printed)["name"] == "order"
