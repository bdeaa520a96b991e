"""Deciders and rebuilds, as far as they are Python's own. The conformance suite has the rest."""

import re
import threading
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy
from beds import any_database, source_of  # noqa: F401
from recorder import ended, eventually

from handfast import AsyncRepository, NewEvent, ReadModel, Repository, Snapshots
from handfast._io import block
from handfast.decider import Unreadable
from handfast.read_model import Mismatch, Replaced

DOCS = Path(__file__).parents[4] / "docs/reference"


@dataclass
class Noted:
    text: str
    amount: Decimal = Decimal(0)


@dataclass(frozen=True)
class Notes:
    total: Decimal = Decimal(0)
    last: Any = None

    def decide(self, command):
        yield command

    def evolve(self, event):
        return replace(self, total=self.total + event.amount, last=tuple(event.text) or None)


def test_the_manual_s_deciders_and_rebuild(hf, postgres, capsys):
    engine = sqlalchemy.create_engine(postgres.sqlalchemy(), poolclass=sqlalchemy.NullPool)
    names = {"__name__": __name__, "hf": hf, "engine": engine}
    for page in ("deciders.md", "projections.md"):
        for code in re.findall(r"```python\n(.*?)```", (DOCS / page).read_text(), re.DOTALL):
            exec(code, names)
    assert capsys.readouterr().out == "2 seats are sold\n0 were sold before\n"
    assert postgres.run("TABLE sales") == [("show-7", 2)]


def test_events_keep_their_digits_and_text_also_in_a_transaction(hf):
    notes = Repository(hf, Notes, [Noted])
    long = Decimal("0.12345678901234567890")
    assert notes.execute("a", "s", Noted("", long)).states["s"].total == long
    for _ in range(2):
        hf.submit([notes.load("s", version=1).branch("note", Noted("{{gid}}"))], "b")
    ended(hf, "b")
    assert notes.load("s").state == Notes(long, tuple("{{gid}}"))


def test_nothing_is_written_that_could_not_be_read(hf, caplog):
    notes = Repository(hf, Notes, [Noted], snapshots=Snapshots("1", every=timedelta(0)))
    with pytest.raises(TypeError, match="not among `events`"):
        notes.execute("a", "s", Notes())
    with pytest.raises(ValueError, match=r"`Noted\.text` does not fit"):
        notes.execute("a", "s", Noted(7))
    notes.execute("a", "s", Noted("", Decimal("1.10")))
    assert [notes.load("s").events_read for _ in range(2)] == [1, 0]
    # The tuple would come back as a list.
    notes.execute("b", "s", Noted("x"))
    assert [notes.load("s").events_read for _ in range(2)] == [1, 1]
    assert "gets no snapshot" in caplog.text
    with pytest.raises(ValueError, match="time zone"):
        notes.load("s", at=datetime(2027, 1, 1))
    with pytest.raises(TypeError, match="AsyncHandfast"):
        AsyncRepository(hf, Notes, [Noted])


@dataclass
class New:
    def decide(self, command):
        return [command]

    def evolve(self, event):
        return Open()


class Open(New):
    def evolve(self, event):
        return Closed()


class Closed(New):
    pass


@dataclass
class Corrected(Noted):
    pass


@dataclass
class Booked:
    line: Noted | Corrected


def test_states_and_events_keep_their_classes(hf):
    orders = Repository(hf, New, [Noted, Booked], snapshots=Snapshots("1", every=1))
    for id, phase in [("a", Open), ("b", Closed)]:
        assert orders.execute(id, "s", Noted("")).states["s"] == phase()
        assert [orders.load("s").state for _ in range(2)] == [phase()] * 2
    with pytest.raises(ValueError, match="would arrive as a Noted"):
        orders.execute("c", "s", Booked(Corrected("")))
    assert orders.load("s").version == 2


def test_an_event_of_a_later_schema_version_is_not_misread(hf):
    versions = [{"schema": {"type": "object"}}] * 2
    block(hf._link.json("POST", "/v1/schemas", {"type": "Noted", "versions": versions}))
    notes = Repository(hf, Notes, [Noted], schemas={"Noted": 1})
    notes.execute("a", "s", Noted(""))
    assert notes.load("s").version == 1
    hf.events.append(NewEvent("s", "Noted", {"text": ""}))
    with pytest.raises(Unreadable, match="version 2"):
        notes.load("s")


def test_a_rebuild_stops_the_running_version_and_replaces_its_views(any_database, hf):  # noqa: F811
    source = source_of(any_database, "engine")

    def model(version, tables, name="sums"):
        def create(db):
            for table in tables:
                db.exec_driver_sql(f"CREATE TABLE {table}__v{version} (n integer)")

        def apply(event, db):
            db.exec_driver_sql(f"INSERT INTO sums__v{version} VALUES ({event.data * version})")

        return ReadModel(hf, name, source, apply, version=version, tables=tables, create=create)

    hf.events.append(NewEvent("s", "Added", 1))
    first = model(1, ["sums", "extra"])
    first.catch_up()
    running = threading.Thread(target=first.run, daemon=True)
    running.start()
    hf.events.append(NewEvent("s", "Added", 2))
    eventually(lambda: len(any_database.run("SELECT n FROM sums")) == 2)
    assert model(2, ["sums"]).catch_up() == 2
    hf.events.append(NewEvent("s", "Added", 3))
    running.join(60)
    assert not running.is_alive()
    assert any_database.run("SELECT n FROM sums ORDER BY n") == [(2,), (4,)]
    for gone in ("extra", "sums__v1"):
        with pytest.raises(Exception, match=gone):
            any_database.run(f"SELECT n FROM {gone}")
    with pytest.raises(Replaced):
        first.catch_up()
    with pytest.raises(Mismatch, match="raise `version`"):
        model(2, ["sums", "more"]).catch_up()
    with pytest.raises(Mismatch, match="belongs to"):
        model(1, ["sums"], "other").catch_up()
