"""The examples of the reference run as they are printed."""

import re
from pathlib import Path

import pytest
import sqlalchemy
from recorder import eventually

PAGE = Path(__file__).parents[3] / "docs/reference/python.md"


@pytest.fixture
def handfast_resources(postgres, recorder):
    return {"ledger": postgres.url, "shop": f"service+{recorder.url}"}


def test_transactions_outbox_and_locks(hf, postgres, recorder, capsys):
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
    assert capsys.readouterr().out.startswith("ann ")
