"""What is added inside a savepoint shares its fate, and nothing ends the transaction early."""

import asyncio
import contextlib
import uuid

import pytest
import sqlalchemy as sa
from django.db import transaction as django_transaction
from libraries import ALL, Item, both, done, entered, over
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import async_scoped_session, async_sessionmaker

from handfast import Aborted, BadRequest

pytestmark = pytest.mark.anyio


@over(ALL)
async def test_a_message_is_sent_only_if_its_savepoints_stay(app):
    for block, always in ((app.joined, []), (app.outbox, ["T"])):
        app.gid = uuid.uuid4().hex
        async with block() as tx:
            async with app.savepoint():
                await done(tx.deliver("bus", "Kept"))
                with contextlib.suppress(KeyError):
                    async with app.savepoint():
                        await done(tx.deliver("bus", "Inner", name="again"))
                        raise KeyError
            with contextlib.suppress(KeyError):
                async with app.savepoint():
                    async with app.savepoint():
                        await app.insert()
                        await done(tx.deliver("bus", "Released"))
                    raise KeyError
            await done(tx.deliver("bus", "Later", name="again"))
        assert (app.ended(), app.has()) == ("committed", False)
        assert app.types() == ["Kept", "Later", *always]


@over([("postgres", "session"), ("mysql", "django")])
async def test_a_message_for_an_abort_does_not_wait_for_its_savepoint(app):
    with pytest.raises(KeyError):
        async with app.joined() as tx:
            async with app.savepoint():
                tx.deliver("bus", "Sorry", when="aborted")
            raise KeyError
    assert (app.ended(), app.types()) == ("aborted", ["Sorry"])


@both("session", "psycopg", "async_psycopg", "django")
async def test_savepoints_in_plain_sql_count_too(app):
    async with app.joined() as tx:
        await app.run("/* a comment */ savepoint mine")
        for kind in ("First", "Second"):
            await done(tx.deliver("bus", kind))
            await app.run("ROLLBACK TO MINE")
        await done(tx.deliver("bus", "Kept"))
    assert (app.ended(), app.types()) == ("committed", ["Kept"])


@over([("postgres", "session"), ("postgres", "psycopg"), ("postgres", "django")])
async def test_savepoints_count_anywhere_in_a_string(app):
    async with app.joined() as tx:
        await app.run("SELECT '; COMMIT' /* ; COMMIT */; SAVEPOINT a; SELECT 1")
        tx.deliver("bus", "Dropped")
        await app.run("SELECT 1; ROLLBACK /* all */ TO a; RELEASE a")
        tx.deliver("bus", "Kept")
        with pytest.raises(Exception, match="by zero"):
            await app.run("SAVEPOINT b; SELECT 1 / 0; RELEASE b")
        tx.deliver("bus", "Failed")
        await app.run("ROLLBACK TO b")
    assert (app.ended(), app.types()) == ("committed", ["Kept"])
    app.gid = uuid.uuid4().hex
    with pytest.raises(RuntimeError, match="not known"):
        async with app.joined() as tx:
            await app.run("SAVEPOINT a")
            tx.deliver("bus", "Dropped")
            with pytest.raises(Exception, match="by zero"):
                await app.run("ROLLBACK TO a; SAVEPOINT b; SELECT 1 / 0")
            await app.run("ROLLBACK TO b")
    assert (app.ended(), app.types()) == ("aborted", [])


@over([("postgres", "psycopg"), ("postgres", "django")])
async def test_a_savepoint_can_roll_back_without_an_error(app):
    async with app.joined() as tx, app.savepoint() as savepoint:
        tx.deliver("bus", "T")
        if app.library == "django":
            django_transaction.set_rollback(True, app.db.alias)
        else:
            savepoint.force_rollback = True
    assert (app.ended(), app.types()) == ("committed", [])


@over([("postgres", "session")])
async def test_a_held_message_keeps_its_data_and_its_refusal_aborts(app):
    async with app.joined() as tx, app.savepoint():
        tx.deliver("bus", "T", data := {"n": 1})
        data["n"] = 2
    assert (app.ended(), app.bus.requests[-1].body["data"]) == ("committed", {"n": 1})
    app.gid = uuid.uuid4().hex
    with pytest.raises(Aborted) as caught:
        async with app.joined() as tx, app.savepoint():
            await app.insert()
            tx.deliver("nowhere", "T")
    assert isinstance(caught.value.__cause__, BadRequest)
    assert (app.ended(), app.has()) == ("aborted", False)


@over([("postgres", "async_session")])
async def test_the_savepoint_of_another_task_drops_no_message_silently(app):
    with pytest.raises(Aborted) as caught:
        async with app.joined() as tx:
            savepoint = await app.db.begin_nested()
            await asyncio.create_task(tx.deliver("bus", "T"))
            await savepoint.rollback()
    assert "another task" in str(caught.value.__cause__)


async def assert_all_raise(*actions):
    for action in actions * 2:
        with pytest.raises((RuntimeError, sa.exc.InvalidRequestError)):
            await done(action())


@both("session", "async_session", "connection", "async_connection")
async def test_every_write_and_commit_after_a_rollback_raises(app):
    with pytest.raises(RuntimeError, match="work is lost"):
        async with app.joined():
            for _ in range(2):
                await done(app.db.rollback())
                await assert_all_raise(app.insert, app.insert, app.db.commit)
    assert (app.ended(), app.has()) == ("aborted", False)
    await app.assert_usable()


@both("session", "async_session")
@pytest.mark.parametrize("joins_the_registry", [True, False])
async def test_every_write_after_the_removal_of_a_scoped_session_raises(app, joins_the_registry):
    if "async" in app.library:
        scoped = async_scoped_session(async_sessionmaker(app.db.bind), asyncio.current_task)
    else:
        scoped = orm.scoped_session(orm.sessionmaker(app.db.bind))
    app.db = scoped
    with pytest.raises(RuntimeError, match="work is lost"):
        async with entered(app.hf.transaction(app.gid)) as tx:
            await done(tx.join("db", scoped if joins_the_registry else scoped()))
            for _ in range(2):
                await done(scoped.remove())
                await assert_all_raise(app.insert, app.insert, scoped.commit)
    await done(scoped.remove())
    assert (app.ended(), app.has()) == ("aborted", False)
    await app.insert()
    await done(scoped.commit())
    assert app.has()


@both("session", "psycopg", "psycopg_autocommit", "async_psycopg", "django")
async def test_a_statement_cannot_end_the_transaction(app, kind):
    hidden = {
        "postgres": ["/* /* */ */ COMMIT", "SAVEPOINT a; SELECT $$'$$; END"],
        "mysql": ["TRUNCATE item", "# why\n/*!COMMIT*/", "BEGIN NOT ATOMIC COMMIT; END"],
    }
    for sql in ["COMMIT", "-- why\nrollback", "SELECT 1; COMMIT", *hidden[kind]]:
        app.gid = uuid.uuid4().hex
        with pytest.raises(RuntimeError, match="would end"):
            async with app.outbox():
                await app.insert()
                await assert_all_raise(lambda sql=sql: app.run(sql), app.insert)
        assert (app.ended(), app.has(), app.types()) == ("aborted", False, [])
    await app.assert_usable()


@both("django")
async def test_django_cannot_write_on_a_new_connection(app):
    with pytest.raises(RuntimeError, match="work is lost"):
        async with app.joined():
            app.db.close()
            with pytest.raises(Exception, match=r"atomic|closed|work is lost"):
                await app.insert()
            app.db.connect()
            await assert_all_raise(app.insert)
    assert (app.ended(), app.has()) == ("aborted", False)
    await app.assert_usable()


@both("session")
async def test_a_second_database_of_the_session_takes_no_write(app):
    other = sa.create_engine(app.database.sqlalchemy(), poolclass=sa.NullPool)
    insert = sa.insert(Item).values(name=app.gid)
    with pytest.raises(RuntimeError, match="second database"):
        async with app.joined():
            await assert_all_raise(lambda: app.db.execute(insert, bind_arguments={"bind": other}))
    assert (app.ended(), app.has()) == ("aborted", False)
