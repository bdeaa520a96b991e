"""Work inside a block that would stay after its rollback."""

import contextlib
import uuid

import pytest
from libraries import ALL, App, both, connect, done, entered, over

from handfast import Call, Handfast, NotFound, barrier, outside_transaction
from handfast._db.connection import finish, transaction

pytestmark = pytest.mark.anyio


@pytest.fixture
async def other(app, library):
    """A second connection of the same library, to the same database."""
    async with contextlib.AsyncExitStack() as stack:
        if library == "django":
            db = stack.enter_context(contextlib.closing(app.db.copy()))
        else:
            db = await connect(stack, app.database, library)
        second = App((app.database, app.node, app.bus), library, db)
        yield second
        await done(second.hf.close())


async def insert_and_commit(app):
    await app.insert()
    await done(app.db.commit())


@over(ALL)
async def test_a_write_on_an_unjoined_connection_aborts_even_if_it_is_caught(app, other):
    with pytest.raises(RuntimeError, match="has not joined"):
        async with app.joined():
            await app.insert()
            await other.run("SELECT name FROM item WHERE name = 'INSERT'")
            with pytest.raises(RuntimeError, match=r"`tx.join`.*outside_transaction"):
                await insert_and_commit(other)
    await insert_and_commit(other)
    assert (app.ended(), app.has(), other.has()) == ("aborted", False, True)


@both("session", "async_psycopg", "django")
async def test_a_forgotten_join_writes_nothing(app):
    with pytest.raises(RuntimeError, match="has not joined"):
        async with entered(app.hf.transaction(app.gid)):
            await insert_and_commit(app)
    assert (app.has(), app.ended()) == (False, "aborted")


@both("session")
async def test_the_drivers_are_watched_too(app):
    with (
        contextlib.closing(app.database.connect(autocommit=True)) as driver,
        pytest.raises(RuntimeError, match="has not joined"),
        app.hf.transaction(),
    ):
        driver.cursor().executemany("INSERT INTO item VALUES (%s)", [[app.gid]])
    assert not app.has()


@over(ALL)
async def test_a_write_outside_the_transaction_stays(app, other):
    with pytest.raises(KeyError):
        async with app.joined():
            with outside_transaction():
                await insert_and_commit(other)
            await app.insert()
            raise KeyError
    assert (app.has(), other.has()) == (False, True)


@both("session", "psycopg")
async def test_a_block_inside_a_step_cannot_write_to_the_step_s_database(app, other):
    def debit():
        with other.hf.transaction() as tx:
            tx.join("db", other.db)
            finish(other.insert())

    def step(gid, work):
        with transaction(lambda: app.database.connect()) as db:
            barrier.run(Call(gid, "debit", "do"), db, work)

    with contextlib.closing(app.database.connect(autocommit=True)) as connection:
        barrier.install(connection)
    with pytest.raises(RuntimeError, match="outside_transaction"):
        step(app.gid, debit)
    assert not other.has()
    step(other.gid, outside_transaction()(debit))
    assert other.has()


@both("session", "async_session", "psycopg")
async def test_a_block_inside_another_has_its_own_connections(app, other):
    async with app.joined():
        async with other.joined():
            await other.insert()
            await app.insert()
        with contextlib.suppress(KeyError):
            async with entered(other.hf.transaction()) as tx:
                await done(tx.join("db", other.db))
                raise KeyError
    assert (app.has(), other.has()) == (True, True)


@both("session", "async_session")
@pytest.mark.parametrize("block", ["joined", "outbox"])
async def test_the_client_starts_no_saga_inside_a_block(app, block):
    name = f"s{uuid.uuid4().hex}"
    step = {"name": "a", "resource": "bus", "kind": "step", "do": "POST /a"}
    await done(app.hf.apply_saga({"name": name, "version": 1, "branches": [step]}))
    async with getattr(app, block)():
        for start in (app.hf.start_saga, app.hf.run_saga):
            with pytest.raises(RuntimeError, match=r"tx.start_saga.*with_commit.*outside_trans"):
                await done(start(name, {}, f"{name}-inside"))
        with outside_transaction():
            await done(app.hf.start_saga(name, {}, f"{name}-outside"))
    await done(app.hf.start_saga(name, {}, f"{name}-after"))
    with Handfast(app.node.url) as hf:
        hf.wait(f"{name}-outside")
        with pytest.raises(NotFound):
            hf.get(f"{name}-inside")
