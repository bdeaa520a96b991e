"""The reference's examples for services run as they are printed."""

import re
from pathlib import Path
from types import SimpleNamespace

import sqlalchemy

from handfast import NewEvent, barrier
from handfast.signature import Verifier

PAGE = Path(__file__).parents[4] / "docs/reference/python.md"


def test_handlers_fences_keys_and_events(hf, postgres, capsys, monkeypatch):
    postgres.run("CREATE TABLE account (id text PRIMARY KEY, balance int)")
    postgres.run("INSERT INTO account VALUES ('ann', 100)")
    engine = sqlalchemy.create_engine(postgres.sqlalchemy(), poolclass=sqlalchemy.NullPool)
    names = {"__name__": __name__, "hf": hf, "engine": engine, "signing_secret": "s" * 16}
    names["token_secret"] = "t" * 16
    sections = dict(part.split("\n", 1) for part in PAGE.read_text().split("\n## "))
    for title in ("Handlers", "Fences", "Idempotency keys", "Events"):
        for code in re.findall(r"```python\n(.*?)```", sections[title], re.DOTALL):
            exec(code, names)
    assert capsys.readouterr().out == "1 30\nbilled order-42\n"

    client = names["app"].test_client()
    assert names["api"].test_client().post("/payments").json["code"] == "key_missing"
    token = names["tokens"].dumps("acme/1")
    assert names["user"]({"HTTP_AUTHORIZATION": f"Bearer {token}"}) == "acme/1"
    assert names["user"]({"HTTP_AUTHORIZATION": "Bearer acme/1"}) is names["user"]({}) is None
    assert client.post("/charges").json["code"] == "bad_signature"
    monkeypatch.setattr(Verifier, "verify", lambda *_: None)
    for path, kind, balance in [("/charges", "do", 126), ("/refunds", "undo", 131)]:
        call = {"transaction": "a", "branch": "b", "call": kind, "attempt": "1"}
        headers = {f"handfast-{name}": value for name, value in call.items()}
        headers["idempotency-key"] = kind
        response = client.post(path, headers=headers, json={"id": "ann", "amount": 5})
        assert response.status_code == 200
        assert postgres.run("TABLE account") == [("ann", balance)]


def test_a_participant(hf, postgres):
    postgres.run("CREATE TABLE account (id text PRIMARY KEY, balance int)")
    postgres.run("INSERT INTO account VALUES ('ann', 100)")
    engine = sqlalchemy.create_engine(postgres.sqlalchemy(), poolclass=sqlalchemy.NullPool)
    with engine.begin() as db:
        barrier.install(db)
    hf.events.append(NewEvent("order-42", "OrderPlaced", {"id": "ann", "amount": 30}))
    stop = SimpleNamespace(is_set=lambda: hf.events.last_position() > 1)
    names = {"hf": hf, "engine": engine, "stop": stop, "text": sqlalchemy.text}
    section = PAGE.read_text().split("\n## Participants\n")[1]
    exec(re.search(r"```python\n(.*?)```", section, re.DOTALL)[1], names)
    assert [event.type for event in hf.events.read(after=1)] == ["PaymentCompleted"]
    assert postgres.run("TABLE account") == [("ann", 70)]
