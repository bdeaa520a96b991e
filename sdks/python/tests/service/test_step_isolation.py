"""A function's transaction has the level of its step, and a conflict only repeats the call."""

import contextlib
import threading
import uuid

import flask
import psycopg_pool
import pytest
import sqlalchemy
from beds import add, credit, install, source_of
from libraries import connect
from sqlalchemy.orm import sessionmaker

from handfast import Aborted, Call, Handfast, Refused, RetryLater, Saga
from handfast._db.connection import adapt, finish
from handfast._serving.database import run_behind_barrier
from handfast.flask import Steps
from handfast.testing import Node, SagaTest

pytestmark = pytest.mark.anyio
ONCE = {"retry": {"attempts": 1}}


@pytest.fixture(scope="module")
def hf():
    with Node() as node, Handfast(node.url) as hf:
        yield hf


def run(db, statement):
    return finish(adapt(db).run([statement])).rows


async def is_serializable(db, database):
    if database.kind == "postgres":
        return (await adapt(db).run(["SHOW transaction_isolation"])).rows == [("serializable",)]
    # MariaDB shows no transaction's own level, but only at this one does a plain read lock.
    await adapt(db).run(["SELECT credit FROM card"])
    return not database.run("SELECT credit FROM card FOR UPDATE SKIP LOCKED")


@pytest.mark.parametrize("library", ["driver", "engine", "session", "async_session", "django"])
async def test_the_level_lasts_for_one_transaction(database, library, monkeypatch):
    install(database)
    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
    async with contextlib.AsyncExitStack() as stack:
        if library == "django":
            source = (await connect(stack, database, library)).alias
        elif library in ("engine", "session"):
            engine = sqlalchemy.create_engine(database.sqlalchemy(), pool_size=1, max_overflow=0)
            stack.callback(engine.dispose)
            source = engine if library == "engine" else sessionmaker(engine)
        else:
            source = source_of(database, library)
        for gid, level, output in [("a", "serializable", b"true"), ("b", None, b"false")]:
            settled = await run_behind_barrier(
                Call(gid, "book", "do"), source, lambda db, _: is_serializable(db, database), level
            )
            assert settled.body == output


@pytest.mark.parametrize("library", ["driver", "pool", "session"])
def test_the_level_survives_a_table_lock_and_a_listener(postgres, library):
    def work(db, _):
        if library == "session":
            return run(db, "SHOW transaction_isolation")
        db.execute("LOCK TABLE card")
        return db.execute("SHOW transaction_isolation").fetchall()

    install(postgres)
    with psycopg_pool.ConnectionPool(postgres.url, min_size=1) as pool:
        source = pool if library == "pool" else source_of(postgres, library)
        if library == "session":
            sqlalchemy.event.listen(source, "after_begin", lambda *given: run(given[2], "SELECT 1"))
        flow = run_behind_barrier(Call("a", "book", "do"), source, work, "repeatable_read")
        assert finish(flow).body == b'[["repeatable read"]]'


@pytest.mark.parametrize("refuses_on_error", [False, True])
def test_a_conflict_uses_no_attempt_and_is_no_refusal(hf, database, refuses_on_error):
    install(database)
    saga, calls = Saga(f"s{uuid.uuid4().hex}", version=1), []
    have_read = threading.Barrier(2, timeout=60)

    @saga.transaction(isolation="serializable", **ONCE)
    def spend(db, gid):
        is_first = gid not in calls
        calls.append(gid)
        try:
            [(left,)] = run(db, "SELECT credit FROM card")
            if is_first:
                have_read.wait()
            run(db, f"UPDATE card SET credit = {left - 1}")
        except Exception as error:
            if refuses_on_error:
                raise Refused("no") from error
            raise

    with hf.worker(saga, database=source_of(database, "session")):
        for started in [hf.start_saga(saga) for _ in range(2)]:
            started.wait()
    assert credit(database) == 998 and len(calls) > 2


@pytest.mark.parametrize("level", ["read_committed", "repeatable_read", "serializable"])
def test_duplicates_that_overlap_have_one_effect(database, level):
    install(database)
    states, have_begun = [], threading.Barrier(3, timeout=60)

    def connect_together():
        connection = database.connect()
        have_begun.wait()
        return connection

    def call(source):
        with contextlib.suppress(RetryLater):
            flow = run_behind_barrier(Call("a", "b", "do"), source, lambda db, _: add(db, 1), level)
            return states.append(finish(flow).state)
        return call(database.connect)

    threads = [threading.Thread(target=call, args=[connect_together]) for _ in range(3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert (states, credit(database)) == (["done"] * 3, 1001)


def test_a_route_has_the_level_in_an_undo_and_a_delivery(postgres):
    def note(db):
        levels.append(run(db, "SHOW transaction_isolation")[0][0])

    install(postgres)
    levels, old = [], Saga("order", version=1, resource="shop")
    book = old.transaction(note, name="book", isolation="serializable")
    book.undo(note)
    saga = Saga("order", version=2, resource="shop")
    saga.transaction(book)
    saga.wait("never", require="1 < 0")
    saga.after_abort(note, name="apologise", isolation="repeatable_read")
    assert "isolation" not in str(saga.definition())
    steps = Steps(postgres.connect, secret=False)
    steps.mount(flask.Flask(__name__), saga)
    with SagaTest(steps) as test:
        with contextlib.suppress(Aborted):
            test.hf.start_saga(saga, gid="a")
        assert test.settle("a")["state"] == "aborted"
    assert levels == ["serializable", "serializable", "repeatable read"]


def test_a_level_that_cannot_apply_is_refused(hf):
    saga = Saga("order", version=1)
    with pytest.raises(ValueError, match="write 'read_committed' or"):
        saga.transaction(lambda: None, name="a", isolation="SERIALIZABLE")
    with pytest.raises(ValueError, match="remove `isolation`"):
        saga.external(lambda: None, name="a", isolation="serializable")
    saga.after_commit(lambda: None, name="a", isolation="serializable")
    with pytest.raises(ValueError, match="remove its `isolation`"):
        hf.worker(saga)
