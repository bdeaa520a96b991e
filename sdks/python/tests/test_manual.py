"""The examples of the reference run as they are printed."""

import re
import threading
from pathlib import Path

import pytest
import sqlalchemy
from recorder import eventually
from werkzeug.serving import make_server

from handfast import NewEvent

PAGE = Path(__file__).parents[3] / "docs/reference/python.md"


@pytest.fixture
def handfast_resources(postgres, recorder):
    return {"ledger": postgres.url, "shop": f"service+{recorder.url}"}


def test_text_and_templates(hf, recorder):
    section = PAGE.read_text().split("\n## Text and templates\n")[1]
    recorder.answer = lambda _: (200, {"id": 7})
    exec(re.search(r"```python\n(.*?)```", section, re.DOTALL)[1], {"hf": hf})
    _, receipt = eventually(lambda: len(recorder.requests) == 2 and recorder.requests)
    assert receipt.path == "/users/a%2Fb/receipts/7"
    assert receipt.body == {"charge": 7, "note": "smile :-{{"}


def test_transactions_outbox_and_locks(hf, postgres, recorder, capsys):
    postgres.run("CREATE TABLE audit (note text)")
    postgres.run("CREATE TABLE account (id text PRIMARY KEY, balance int)")
    postgres.run("INSERT INTO account VALUES ('ann', 100)")
    engine = sqlalchemy.create_engine(postgres.sqlalchemy(), poolclass=sqlalchemy.NullPool)
    names = {"hf": hf, "engine": engine}
    sections = dict(part.split("\n", 1) for part in PAGE.read_text().split("\n## "))
    for title in ("Transactions", "Outbox", "Locks"):
        for code in re.findall(r"```python\n(.*?)```", sections[title], re.DOTALL):
            exec(code, names)
    eventually(lambda: sorted(postgres.run("TABLE account")) == [("ann", 10), ("bob", 0)])
    eventually(lambda: len(recorder.requests) == 5)
    assert names["balance"] == 70
    assert capsys.readouterr().out.startswith("ann ")


def test_calling_other_services(hf, postgres):
    postgres.run("CREATE TABLE account AS SELECT 100 AS balance")
    engine = sqlalchemy.create_engine(postgres.sqlalchemy(), poolclass=sqlalchemy.NullPool)
    names = {"__name__": __name__, "hf": hf, "engine": engine}
    section = PAGE.read_text().split("\n## Calling other services\n")[1].split("\n## ")[0]
    caller, service, block = re.findall(r"```python\n(.*?)```", section, re.DOTALL)
    exec(service + block, names)
    server = make_server("127.0.0.1", 0, names["app"])
    threading.Thread(target=server.handle_request, daemon=True).start()
    exec(caller, names | {"ledger_url": f"http://127.0.0.1:{server.server_port}"})
    assert postgres.run("TABLE account") == [(70,)]
    assert names["handle"]({})[0] == 400
    with hf.transaction() as tx:
        tx.joined(names["handle"](tx.headers())[1])
    assert postgres.run("TABLE account") == [(0,)]


def test_runs_that_wait(hf, postgres, recorder):
    postgres.run("CREATE TABLE account (id text PRIMARY KEY, balance int)")
    postgres.run("INSERT INTO account VALUES ('ann', 10)")
    section = PAGE.read_text().split("\n## Runs that wait\n")[1]
    exec(re.search(r"```python\n(.*?)```", section, re.DOTALL)[1], {"hf": hf})
    assert hf.wait("order-43").outputs["review"] == {"ok": True}
    assert (postgres.run("TABLE account"), recorder.requests) == ([("ann", 5)], [])


def test_flows(hf, capsys):
    section = PAGE.read_text().split("\n## Flows\n")[1]
    code = re.search(r"```python\n(.*?)```", section, re.DOTALL)[1]
    exec(code.replace("3_600_000", "1"), {"hf": hf})
    hf.events.append(NewEvent("order-42", "OrderPlaced", {}, id="o-42"))
    eventually(lambda: list(hf.flows.runs("order", state="overdue")))
    exec(code, {"hf": hf})
    assert capsys.readouterr().out == "o-42 waits for ['OrderShipped']\n"


def test_isolation(hf, postgres, capsys):
    postgres.run("CREATE TABLE account AS SELECT 100 AS balance")
    engine = sqlalchemy.create_engine(postgres.sqlalchemy(), poolclass=sqlalchemy.NullPool)
    names = {"hf": hf, "engine": engine}
    section = PAGE.read_text().split("\n## Isolation\n")[1].split("\n## ")[0]
    for code in re.findall(r"```python\n(.*?)```", section, re.DOTALL):
        exec(code, names)
    assert (names["total"], capsys.readouterr().out) == (100, "100 0\n")


def test_the_outbox_table(hf, postgres):
    postgres.run("CREATE TABLE account (id text PRIMARY KEY, balance int)")
    engine = sqlalchemy.create_engine(postgres.sqlalchemy(), poolclass=sqlalchemy.NullPool)
    section = PAGE.read_text().split("\n## The outbox table\n")[1]
    exec(re.search(r"```python\n(.*?)```", section, re.DOTALL)[1], {"hf": hf, "engine": engine})
    start = '{"start":"welcome","gid":"welcome-eve","input":{"id":"eve"}}'
    assert postgres.run("SELECT request FROM handfast_outbox") == [(start,)]
