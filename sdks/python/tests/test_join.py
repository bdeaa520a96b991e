"""`join` and `outbox`, through every library, on the real node and databases."""

import asyncio
import contextlib
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
import sqlalchemy as sa
from django.db import transaction as django_transaction
from libraries import ALCHEMY, ALL, POSTGRES, PSYCOPG, Item, both, done, entered, over
from sqlalchemy import orm

from handfast import Aborted, AlreadyCommitted, Handfast, Unknown
from handfast.testing import Node

pytestmark = pytest.mark.anyio


@over(ALL)
async def test_join_commits_and_is_seen_at_once(app):
    async with app.joined() as tx:
        await app.insert()
        await done(tx.deliver("bus", "T"))
        assert not app.has()
    assert app.has()
    assert (app.ended(), app.told()) == ("committed", 1)
    await app.assert_usable()


@over(ALL)
async def test_join_rolls_back_when_the_block_raises(app):
    with pytest.raises(KeyError):
        async with app.joined():
            await app.insert()
            raise KeyError
    assert (app.ended(), app.has()) == ("aborted", False)
    await app.assert_usable()


@over(ALL)
async def test_join_rolls_back_when_another_branch_refuses(app):
    with pytest.raises(Aborted, match="rows_mismatch"):
        async with app.joined() as tx:
            await app.insert()
            await done(tx.sql("other", "db", "DELETE FROM item WHERE name = 'none'", rows=1))
    assert (app.ended(), app.has()) == ("aborted", False)
    await app.assert_usable()


@over(POSTGRES)
async def test_a_swallowed_error_commits_nothing(app):
    for block in (app.joined, app.outbox):
        app.gid = uuid.uuid4().hex
        with pytest.raises(Aborted):
            async with block():
                await app.insert()
                with pytest.raises(Exception, match="division by zero"):
                    await app.run("SELECT 1 / 0")
        assert (app.ended(), app.has(), app.told()) == ("aborted", False, 0)
    await app.assert_usable()


@over(ALL)
async def test_the_application_cannot_commit_in_the_block(app):
    with pytest.raises(Exception, match=r"instead of `commit|forbidden"):
        async with app.joined():
            await app.insert()
            await done(app.db.commit())
    gid = app.gid
    assert app.ended() == "aborted"
    await app.assert_usable()
    assert not app.has(gid)


@both(*ALCHEMY)
async def test_work_after_a_rollback_in_the_block_commits_nothing(app):
    with pytest.raises(RuntimeError):
        async with app.joined():
            await done(app.db.rollback())
            await app.insert()
    assert (app.ended(), app.has()) == ("aborted", False)
    await app.assert_usable()


@both(*PSYCOPG, "django")
async def test_a_refused_rollback_aborts_although_caught(app):
    for block in (app.joined, app.outbox):
        app.gid = uuid.uuid4().hex
        with pytest.raises(RuntimeError, match="use a savepoint"):
            async with block():
                await app.insert()
                with pytest.raises(Exception, match="forbidden"):
                    await done(app.db.rollback())
        assert (app.ended(), app.has(), app.told()) == ("aborted", False, 0)
    assert "rollback" not in vars(app.db)
    await app.assert_usable()


@over(ALL)
async def test_a_connection_with_work_cannot_join(app):
    with (
        django_transaction.atomic(app.db.alias)
        if app.library == "django"
        else contextlib.nullcontext()
    ):
        await app.run("BEGIN" if "autocommit" in app.library else "SELECT 1")
        if app.database.kind == "postgres" and "session" in app.library:
            await app.insert()
        with pytest.raises(ValueError, match="in a transaction already"):
            async with app.joined():
                pytest.fail("it has joined")


@both("session", "async_session", "psycopg", "async_psycopg", "django")
async def test_a_block_past_its_deadline_aborts(app):
    with pytest.raises(Aborted, match="deadline"):
        async with app.joined(deadline=1):
            await app.insert()
            assert app.ended() == "aborted"
    assert not app.has()
    if app.library not in PSYCOPG:
        await app.assert_usable()


@both("session", "async_session")
async def test_the_objects_of_a_session_follow_the_outcome(app):
    seen = []
    session = getattr(app.db, "sync_session", app.db)
    sa.event.listen(session, "after_commit", lambda _: seen.append(app.has()))
    async with app.joined():
        app.db.add(item := Item(name=app.gid))
    assert (seen, sa.inspect(item).persistent) == ([True], True)
    taken, app.gid = app.gid, uuid.uuid4().hex
    with pytest.raises(Aborted):
        async with app.joined() as tx:
            app.db.add(item := Item(name=app.gid))
            await done(tx.sql("other", "db", f"INSERT INTO item VALUES ('{taken}')"))
    assert (seen, sa.inspect(item).transient) == ([True], True)


@both("session", "async_session")
async def test_a_failed_flush_is_the_error_unless_it_is_in_a_savepoint(app):
    taken = uuid.uuid4().hex
    app.database.run("INSERT INTO item VALUES (%s)", [taken])
    with pytest.raises(sa.exc.IntegrityError):
        async with app.joined():
            app.db.add(Item(name=taken))
    assert app.ended() == "aborted"
    app.gid = uuid.uuid4().hex
    async with app.joined():
        with pytest.raises(sa.exc.IntegrityError):
            async with entered(app.db.begin_nested()):
                app.db.add(Item(name=taken))
        app.db.add(Item(name=app.gid))
    assert app.has()


@both("session", "async_psycopg", "django")
async def test_a_statement_after_the_deadline_tells_the_reason(app):
    with pytest.raises(Aborted, match="deadline"):
        async with app.joined(deadline=1):
            await app.insert()
            assert app.ended() == "aborted"
            await app.run("SELECT 1")
    assert not app.has()


@both("session", "async_session")
async def test_what_listeners_write_is_part_of_the_transaction(app):
    session, calls = getattr(app.db, "sync_session", app.db), []

    @sa.event.listens_for(session, "before_commit")
    def audit(_):
        calls.append(app.gid)
        session.add(Item(name=f"a{app.gid}"))
        later = Item(name=f"b{app.gid}")
        sa.event.listen(session, "after_flush_postexec", lambda *_: session.add(later), once=True)

    @sa.event.listens_for(session, "after_commit")
    def fail(_):
        raise psycopg.errors.UniqueViolation

    for runs, block in enumerate((app.joined, app.outbox), 1):
        app.gid = uuid.uuid4().hex
        async with block():
            pass
        assert (app.has(f"a{app.gid}"), app.has(f"b{app.gid}")) == (True, True)
        assert (app.ended(), len(calls)) == ("committed", runs)


def test_the_victim_of_a_deadlock_may_try_again(postgres, mysql):
    databases, met = {"a": postgres, "b": mysql}, threading.Barrier(2, timeout=60)
    engines = {}
    for name, database in databases.items():
        database.run("CREATE TABLE t AS SELECT 0 AS n")
        engines[name] = sa.create_engine(database.sqlalchemy(), poolclass=sa.NullPool)

    def work(order):
        try:
            with hf.transaction() as tx:
                for name in order:
                    tx.join(name, orm.Session(engines[name])).execute(
                        sa.text("UPDATE t SET n = n + 1")
                    )
                    if name == order[0]:
                        met.wait()
        except Aborted as error:
            return error.code, error.retryable
        return "committed", False

    resources = {name: database.url for name, database in databases.items()}
    with Node(resources) as node, Handfast(node.url) as hf, ThreadPoolExecutor(2) as pool:
        assert sorted(pool.map(work, ["ab", "ba"])) == [("committed", False), ("deadlock", True)]
    assert [database.run("SELECT n FROM t") for database in databases.values()] == [[(1,)]] * 2


@both("session")
async def test_a_session_that_nobody_closes_returns_its_connection(app):
    engine = app.db.get_bind()
    with app.hf.transaction() as tx:
        session = tx.join("db", orm.Session(engine))
        session.add(Item(name=app.gid))
    assert (app.has(), engine.pool.checkedout()) == (True, 0)
    with pytest.raises(KeyError), app.hf.transaction() as tx:
        session = tx.join("db", orm.Session(engine))
        raise KeyError
    assert engine.pool.checkedout() == 0


@over([("postgres", "session")])
async def test_a_session_without_a_single_database_is_told_the_cure(app):
    session = orm.Session(binds={Item: app.db.get_bind()})
    cure = pytest.raises(sa.exc.UnboundExecutionError, match="one session for each database")
    with cure, app.hf.transaction() as tx:
        tx.join("db", session)


@both("django")
async def test_django_runs_on_commit_only_after_the_outcome(app):
    seen = []
    async with app.joined():
        await app.insert()
        django_transaction.on_commit(lambda: seen.append(app.has()), app.db.alias)
    app.gid = uuid.uuid4().hex
    with pytest.raises(RuntimeError, match="work is lost"):
        async with app.joined():
            await app.insert()
            django_transaction.on_commit(lambda: seen.append("aborted"), app.db.alias)
            django_transaction.set_rollback(True, app.db.alias)
    assert (seen, app.has()) == ([True], False)


@both("async_session", "async_psycopg")
async def test_a_task_that_is_cancelled_in_a_statement_aborts(app, kind):
    working = asyncio.Event()

    async def work():
        async with app.joined():
            await app.insert()
            working.set()
            await app.run("SELECT pg_sleep(1)" if kind == "postgres" else "SELECT sleep(1)")

    task = asyncio.create_task(work())
    await asyncio.wait_for(working.wait(), 30)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert (app.ended(), app.has()) == ("aborted", False)
    await app.assert_usable()


@over(ALL)
async def test_an_outbox_sends_only_what_commits(app):
    with pytest.raises(KeyError):
        async with app.outbox():
            await app.insert()
            raise KeyError
    assert (app.ended(), app.has(), app.told()) == ("aborted", False, 0)
    app.gid = uuid.uuid4().hex
    async with app.outbox():
        await app.insert()
    assert (app.has(), app.ended(), app.told()) == (True, "committed", 1)
    with pytest.raises(AlreadyCommitted):
        async with app.outbox():
            pytest.fail("it ran twice")


@over([("postgres", "session"), ("postgres", "psycopg"), ("postgres", "django")])
async def test_an_outbox_aborts_only_if_its_commit_has_surely_failed(app):
    table = f"t{app.gid}"
    app.database.run(f"CREATE TABLE {table} (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    with pytest.raises(Aborted):
        async with app.outbox():
            await app.run(f"INSERT INTO {table} VALUES (1), (1)")
    app.database.run(
        f"CREATE FUNCTION {table}() RETURNS trigger LANGUAGE plpgsql AS "
        "'BEGIN IF NEW.n < 0 THEN RAISE ''negative''; END IF; "
        "PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(9); RETURN NULL; END';"
        f"CREATE CONSTRAINT TRIGGER cut AFTER INSERT ON {table} INITIALLY DEFERRED "
        f"FOR EACH ROW EXECUTE FUNCTION {table}()"
    )
    app.gid = uuid.uuid4().hex
    with pytest.raises(Aborted):
        async with app.outbox():
            await app.run(f"INSERT INTO {table} VALUES (-1)")
    app.gid = uuid.uuid4().hex
    with pytest.raises(Unknown):
        async with app.outbox():
            await app.run(f"INSERT INTO {table} VALUES (1)")
    assert app.hf.get(app.gid)["outcome"] == "unknown"


@over([("mysql", "connection"), ("mysql", "django")])
async def test_an_outbox_sends_nothing_for_work_that_the_server_has_rolled_back(app):
    with pytest.raises(Aborted):
        async with app.outbox():
            await app.insert()
            # As after a deadlock, the library does not notice.
            driver = app.db.connection
            getattr(driver, "driver_connection", driver).rollback()
    assert (app.ended(), app.has(), app.told()) == ("aborted", False, 0)


@both("async_connection", "connection")
async def test_a_connection_that_commits_each_statement_is_refused(app):
    await done(app.db.execution_options(isolation_level="AUTOCOMMIT"))
    with pytest.raises(ValueError, match="AUTOCOMMIT"):
        async with app.outbox():
            pytest.fail("it has begun")
