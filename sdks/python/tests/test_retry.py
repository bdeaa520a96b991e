"""`retry`, with the databases' own deadlocks and serialization failures."""

import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
import sqlalchemy as sa
from sqlalchemy import orm

from handfast import Aborted, Handfast
from handfast._io import block


@pytest.fixture
def world(worlds, kind):
    """A table with the rows 0 and 1."""
    database, node, _ = worlds(kind)
    table = f"t{uuid.uuid4().hex}"
    database.run(f"CREATE TABLE {table} (id int PRIMARY KEY, n int)")
    database.run(f"INSERT INTO {table} VALUES (0, 0), (1, 0)")
    with Handfast(node.url, timeout=60) as hf:
        yield database, node, hf, table


@pytest.mark.parametrize("kind", ["postgres", "mysql"])
def test_the_victim_of_a_deadlock_runs_again(world, kind):
    database, _, hf, table = world
    engine, met = sa.create_engine(database.sqlalchemy()), threading.Barrier(2, timeout=60)
    older_began, survivor_ended = threading.Event(), threading.Event()

    def transfer(first):
        def work(tx):
            older_began.set()
            # A quick retry could take its row back before the survivor wakes.
            assert ":try" not in tx.gid or survivor_ended.wait(60)
            db = tx.join("db", orm.Session(engine))
            if kind == "postgres" and first == 0:
                # The node ends the younger block. PostgreSQL must not end the other one meanwhile.
                db.execute(sa.text("SET LOCAL deadlock_timeout = '1min'"))
            for row in (first, 1 - first):
                # MySQL drops the savepoint, and the error of its rollback hides the deadlock.
                with db.begin_nested():
                    db.execute(sa.text(f"UPDATE {table} SET n = n + 1 WHERE id = {row}"))
                if row == first and ":try" not in tx.gid:
                    met.wait()
            return tx.gid.partition(":")[2]

        assert first == 0 or older_began.wait(60)
        last_try = hf.retry(f"{table}-{first}", work, sessions=["db"])
        survivor_ended.set()
        return last_try

    with ThreadPoolExecutor(2) as pool:
        assert sorted(pool.map(transfer, [0, 1])) == ["", "try2"]
    engine.dispose()
    assert database.run(f"SELECT n FROM {table}") == [(2,), (2,)]


@pytest.mark.parametrize("kind", ["postgres"])
def test_the_attempts_end(world):
    _, _, hf, gid = world

    def conflict(tx):
        raise psycopg.errors.SerializationFailure

    with pytest.raises(Aborted) as raised:
        hf.retry(gid, conflict, attempts=2)
    assert (raised.value.gid, raised.value.retryable) == (f"{gid}:try2", True)
    assert isinstance(raised.value.__cause__, psycopg.errors.SerializationFailure)
    assert hf.retry(gid, lambda tx: tx.gid) == f"{gid}:try3"


@pytest.mark.parametrize("kind", ["postgres"])
def test_an_error_of_the_application_hides_a_lock_timeout_but_no_deadlock(world):
    _, _, hf, gid = world
    errors = [psycopg.errors.DeadlockDetected(), psycopg.errors.LockNotAvailable()]

    def work(tx):
        try:
            raise errors.pop(0)
        except psycopg.Error:
            raise KeyError(tx.gid) from None

    with pytest.raises(KeyError, match=":try2"):
        hf.retry(gid, work)


def test_work_that_would_not_run_is_refused():
    async def work(tx):
        pass

    with pytest.raises(TypeError, match="write `def`"):
        Handfast("http://127.0.0.1:1").retry("g", work)


def test_wait_follows_the_tries_and_a_block_does_not(hf):
    tries = []

    def work(tx):
        tries.append(tx)
        if len(tries) == 1:
            raise psycopg.errors.SerializationFailure

    hf.retry("order", work)
    assert hf.wait("order").gid == hf.get_run("order").wait().gid == "order:try2"
    # A block asks this if its own commit has had no response.
    assert not block(tries[0]._run._has_committed())
