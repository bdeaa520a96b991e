"""The row is in the transaction of the application's writes, or the call fails."""

import asyncio
import contextlib

import psycopg
import psycopg_pool
import pymysql
import pytest
import sqlalchemy as sa
from libraries import Item, both, connect, done, entered, over
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from handfast import AsyncHandfast, Handfast, outbox_table

pytestmark = pytest.mark.anyio

NO_NODE = "http://127.0.0.1:1"
SAVE = "INSERT INTO item VALUES ('order')"
SEVERAL = "another connection"


def install(database):
    database.run("CREATE TABLE item (name varchar(40) PRIMARY KEY)")
    with contextlib.closing(database.connect(autocommit=True)) as connection:
        outbox_table.install(connection)
    return database


def counts(database):
    """The committed orders and requests."""
    tables = ("item", "handfast_outbox")
    return [database.run(f"SELECT count(*) FROM {table}")[0][0] for table in tables]


async def cancel(db):
    async with AsyncHandfast(NO_NODE) as hf:
        await hf.with_commit(db).cancel("g")


def cancel_blocking(db):
    with Handfast(NO_NODE) as hf:
        hf.with_commit(db).cancel("g")


async def fail():
    raise KeyError


async def gather_with_failure(transaction, work):
    """Returns the task of `work`, which goes on during the rollback."""
    with pytest.raises(KeyError):
        async with transaction:
            task = asyncio.ensure_future(work())
            await asyncio.gather(task, fail())
    return task


@pytest.mark.parametrize("autocommit", [True, False])
async def test_psycopg_refuses_a_task_that_outlives_the_rollback(postgres, autocommit):
    install(postgres)
    async with await psycopg.AsyncConnection.connect(postgres.url, autocommit=autocommit) as db:

        async def place():
            await db.execute(SAVE)
            await cancel(db)

        task = await gather_with_failure(db.transaction(), place)
        with pytest.raises(RuntimeError, match="transaction"):
            await task
        assert db.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
    assert counts(postgres) == [0, 0]


async def test_psycopg_refuses_a_connection_that_is_back_in_its_pool(postgres):
    install(postgres)
    async with psycopg_pool.AsyncConnectionPool(postgres.url, min_size=1, open=False) as pool:
        async with pool.connection() as db:
            await cancel(db)
        with pytest.raises(RuntimeError, match="has ended"):
            await cancel(db)
        async with pool.connection() as db:
            await db.execute(SAVE)
    assert counts(postgres) == [1, 1]


@both("async_session", "async_connection", "async_psycopg_session")
async def test_sqlalchemy_refuses_a_call_that_the_rollback_overtakes(request, kind, library):
    database = install(request.getfixturevalue(kind))
    async with contextlib.AsyncExitStack() as stack:
        db = await connect(stack, database, library)
        await db.execute(sa.text(SAVE))
        rollback = asyncio.ensure_future(db.rollback())
        task = asyncio.ensure_future(cancel(db))
        await asyncio.wait([rollback, task])
        assert rollback.exception() is None
        assert task.exception() is not None
        # The next user of the pool's only connection commits what has been left on it.
        engine = db.bind if "session" in library else db.engine
        await db.close()
        # aiomysql has no queue, so two tasks break its connection.
        with contextlib.suppress(*[sa.exc.DBAPIError] if kind == "mysql" else []):
            async with engine.begin() as other:
                await other.execute(sa.text("SELECT 1"))
    assert counts(database) == [0, 0]


@over([("postgres", "psycopg_autocommit"), ("postgres", "connection"), ("mysql", "connection")])
async def test_the_server_decides_whether_a_transaction_is_open(request, kind, library):
    database = install(request.getfixturevalue(kind))
    async with contextlib.AsyncExitStack() as stack:
        db = await connect(stack, database, library)
        if library == "connection":
            db.execution_options(isolation_level="AUTOCOMMIT")
        run = getattr(db, "exec_driver_sql", db.execute)
        for statements in ([], [SAVE]):
            for statement in ["BEGIN", *statements]:
                run(statement)
            cancel_blocking(db)
            assert len(outbox_table.read(db)) == 1
            run("ROLLBACK")
            with pytest.raises(RuntimeError, match="begin a transaction first"):
                cancel_blocking(db)
    assert counts(database) == [0, 0]


@pytest.mark.parametrize("is_version_known", [True, False])
def test_a_transaction_that_an_error_has_ended_is_refused(mysql, is_version_known):
    """An error has no status, so the driver keeps the last one, as after a deadlock."""
    install(mysql)
    with mysql.connect(autocommit=True) as db, db.cursor() as cursor:
        if not is_version_known:
            db.server_version = "8.4.0"
        db.begin()
        cancel_blocking(db)
        with pytest.raises(pymysql.OperationalError):
            cursor.execute("CREATE TABLE item (name int)")
        with pytest.raises(RuntimeError, match="begin a transaction first"):
            cancel_blocking(db)
    assert counts(mysql) == [0, 1]


def test_a_transaction_that_has_written_needs_one_statement(database):
    engine, statements = sa.create_engine(install(database).sqlalchemy()), []
    with engine.begin() as db:
        db.exec_driver_sql(SAVE)
        sa.event.listen(db, "before_cursor_execute", lambda *one: statements.append(one[2]))
        cancel_blocking(db)
    engine.dispose()
    assert len(statements) == 1
    assert counts(database) == [1, 1]


class Engines:
    """Two pools of one database, and sessions that use both."""

    def __init__(self, database, is_async):
        self.database, self.is_async = install(database), is_async
        url = database.sqlalchemy_async() if is_async else database.sqlalchemy()
        create = create_async_engine if is_async else sa.create_engine
        self.writer, self.reader = create(url), create(url)
        self.cancel = cancel if is_async else cancel_blocking

    def with_binds(self):
        session = AsyncSession if self.is_async else orm.Session
        return entered(session(self.reader, binds={Item: self.writer}))

    def routing(self):
        writer, reader = (getattr(one, "sync_engine", one) for one in (self.writer, self.reader))

        class Routing(orm.Session):
            """As in SQLAlchemy's manual."""

            def get_bind(self, mapper=None, clause=None, **_):
                writes = self._flushing or isinstance(clause, sa.Update | sa.Delete)
                return writer if writes else reader

        return entered(AsyncSession(sync_session_class=Routing) if self.is_async else Routing())


@pytest.fixture(params=["blocking", "asyncio"])
async def engines(database, request):
    engines = Engines(database, request.param == "asyncio")
    yield engines
    await done(engines.writer.dispose())
    await done(engines.reader.dispose())


@pytest.mark.parametrize("saves_first", [True, False])
async def test_a_routing_session_inserts_where_it_writes(engines, saves_first):
    inserts = []
    writer = getattr(engines.writer, "sync_engine", engines.writer)
    sa.event.listen(writer, "before_cursor_execute", lambda *one: inserts.append(one[2]))
    async with engines.routing() as db, entered(db.begin()):
        await done(db.execute(sa.select(Item)))
        if saves_first:
            db.add(Item(name="first"))
        await done(engines.cancel(db))
        await done(db.execute(sa.select(Item)))
        db.add(Item(name="last"))
    assert any("handfast_outbox" in one for one in inserts)
    assert counts(engines.database) == [1 + saves_first, 1]


@pytest.mark.parametrize("is_flushed", [True, False])
async def test_a_session_that_has_written_through_another_bind_is_refused(engines, is_flushed):
    async with engines.with_binds() as db, entered(db.begin()):
        if is_flushed:
            await done(db.execute(sa.insert(Item).values(name="order")))
        else:
            db.add(Item(name="order"))
        with pytest.raises(RuntimeError, match=SEVERAL):
            await done(engines.cancel(db))
        # The cure that the message names.
        await done(engines.cancel(await done(db.connection(bind_arguments={"mapper": Item}))))
    assert counts(engines.database) == [1, 1]


@pytest.mark.parametrize("reads_first", [True, False])
async def test_a_later_write_through_another_bind_is_refused(engines, reads_first):
    async with engines.with_binds() as db:
        with pytest.raises(RuntimeError, match=SEVERAL):
            async with entered(db.begin()):
                if reads_first:
                    await done(db.execute(sa.select(Item)))
                await done(engines.cancel(db))
                db.add(Item(name="order"))
        assert counts(engines.database) == [0, 0]
        async with entered(db.begin()):
            db.add(Item(name="without a request"))
    assert counts(engines.database) == [1, 0]


async def test_a_read_through_another_bind_of_postgres_is_accepted(postgres):
    engines = Engines(postgres, is_async=False)
    async with engines.with_binds() as db, entered(db.begin()):
        db.execute(sa.select(Item))
        cancel_blocking(db)
    engines.writer.dispose()
    engines.reader.dispose()
    assert counts(postgres) == [0, 1]
