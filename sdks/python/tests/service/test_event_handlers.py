"""A read model or participant does not count an event whose work is lost, or would be repeated."""

import contextlib
import sqlite3
import threading

import psycopg2
import pytest
from beds import credit, install, opened
from sqlalchemy import NullPool, create_engine, text
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from handfast import Emit, Handfast, Incoming, NewEvent, Participant, ReadModel
from handfast.testing import Node

ADD = "UPDATE card SET credit = credit + 1"


@pytest.fixture(scope="module")
def hf():
    with Node() as node, Handfast(node.url) as hf:
        hf.events.append(NewEvent("a", "Added"))
        yield hf


@pytest.fixture
def sqlite(tmp_path):
    with opened("sqlite", tmp_path) as database:
        yield database


def apply(hf, source, handler):
    ReadModel(hf, "sums", source, handler, stream="a").catch_up()


def participate(hf, source, handler):
    def emitting(event, db):
        handler(event, db)
        return [Emit("b", "Paid")]

    Participant(hf, "payment", source).handle(Incoming.of(next(hf.events.read())), emitting)


@pytest.mark.parametrize("run", [apply, participate])
def test_a_handler_stays_in_its_transaction(hf, postgres, sqlite, run):
    install(postgres)
    engine = create_engine(postgres.sqlalchemy(), poolclass=NullPool)
    scoped = scoped_session(sessionmaker(engine))

    def connect_psycopg2():
        return psycopg2.connect(postgres.url)

    def commit_by_with(_, db):
        with db:
            db.cursor().execute(ADD)

    def roll_back(_, db):
        db.cursor().execute(ADD)
        db.rollback()

    for source, handler, cause in [
        (engine, lambda *_: scoped.execute(text(ADD)), "scoped session"),
        (engine, lambda _, db: db.execute(text(f"{ADD}; COMMIT")), "would end"),
        (sqlite.connect, commit_by_with, "instead of"),
        (connect_psycopg2, commit_by_with, "instead of|does not exist"),
        (connect_psycopg2, roll_back, "ended|does not exist"),
    ]:
        with pytest.raises((RuntimeError, psycopg2.Error), match=cause):
            run(hf, source, handler)
        scoped.remove()
    assert (credit(postgres), credit(sqlite), hf.events.last_position()) == (1000, 1000, 1)


def test_a_read_model_may_use_a_session_on_its_connection(hf, sqlite):
    def handler(_, db):
        with Session(db) as session:
            session.execute(text(ADD))

    apply(hf, create_engine(sqlite.sqlalchemy(), poolclass=NullPool), handler)
    assert credit(sqlite) == 1001


def test_a_read_model_notices_that_the_database_has_rolled_back(hf, sqlite):
    def handler(_, db):
        db.execute(ADD)
        with contextlib.suppress(sqlite3.IntegrityError):
            db.execute("INSERT OR ROLLBACK INTO card VALUES (7, 0)")

    with pytest.raises(RuntimeError, match="its work is lost"):
        apply(hf, sqlite.connect, handler)


def test_a_generator_handles_no_event(hf, sqlite, caplog):
    stop = threading.Event()

    def generator(*_):
        yield

    with pytest.raises(TypeError, match="generator"):
        apply(hf, sqlite.connect, generator)
    group = hf.group("billing")
    group.create()
    group.run(lambda _: stop.set() or generator(), stop=stop)
    assert "remove its `yield`" in caplog.text
