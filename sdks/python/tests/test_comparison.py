"""Each scenario runs in the library's own transaction and in a block, and must end alike."""

import contextlib
import uuid

import pytest
import sqlalchemy as sa
from django.db import models, router, transaction
from libraries import POSTGRES, Item, both, done, over
from psycopg.rows import dict_row
from sqlalchemy import event, orm

from handfast import outside_transaction

pytestmark = pytest.mark.anyio
TENANT = {"schema_translate_map": {None: "tenant"}}


def rename_all(session):
    session.execute(sa.update(Item).where(Item.name.like("same-%")).values(name=Item.name + "!"))


def with_criteria(engine):
    session = orm.Session(engine)

    @event.listens_for(session, "do_orm_execute")
    def restrict(state):
        criteria = orm.with_loader_criteria(Item, Item.name == "same-a")
        state.statement = state.statement.options(criteria)

    return session


def with_first_options(options):
    def work(session):
        session.connection(execution_options=options)
        rename_all(session)

    return work


def add_duplicate(session):
    session.add(Item(name="same-a"))


SCENARIOS = {
    "engine's options": (
        lambda engine: orm.Session(engine.execution_options(**TENANT)),
        rename_all,
    ),
    "first connection's options": (orm.Session, with_first_options(TENANT)),
    "its own level": (orm.Session, with_first_options({"isolation_level": "READ COMMITTED"})),
    "criteria": (with_criteria, rename_all),
    "binds": (lambda engine: orm.Session(engine, binds={Item: engine}), rename_all),
    "an error at the last flush": (orm.Session, add_duplicate),
}
REFUSALS = {
    "another isolation level": (
        orm.Session,
        with_first_options({"isolation_level": "SERIALIZABLE"}),
    ),
    "a second database": (
        lambda engine: orm.Session(engine, binds={Item: engine.execution_options(**TENANT)}),
        rename_all,
    ),
}


@contextlib.contextmanager
def block(app, db):
    with app.hf.transaction(uuid.uuid4().hex) as tx:
        tx.join("db", db)
        yield


def ending(app, tables, run):
    """The type of the error, and the rows that are left."""
    error = None
    for table in tables:
        app.database.run(f"INSERT INTO {table} VALUES ('same-a'), ('same-b')")
    try:
        run()
    except Exception as raised:
        error = type(raised)
    rows = "FROM {} WHERE name LIKE 'same-%'"
    found = [sorted(app.database.run("SELECT name " + rows.format(table))) for table in tables]
    for table in tables:
        app.database.run("DELETE " + rows.format(table))
    return error, found


@over([("postgres", "session")])
async def test_sqlalchemy_behaves_as_in_its_own_transaction(app):
    app.database.run("CREATE SCHEMA tenant CREATE TABLE item (name text PRIMARY KEY)")
    engine = sa.create_engine(app.database.sqlalchemy())

    def run(make, work, is_block):
        with make(engine) as session, block(app, session) if is_block else session.begin():
            work(session)

    for name, scenario in SCENARIOS.items():
        own, ours = (
            ending(app, ["item", "tenant.item"], lambda way=way, it=scenario: run(*it, way))
            for way in (False, True)
        )
        assert ours == own, name
    for refusal, scenario in REFUSALS.items():
        with pytest.raises(RuntimeError, match=refusal):
            run(*scenario, is_block=True)
    engine.dispose()


@both("django")
async def test_django_behaves_as_in_its_own_transaction(app, kind, monkeypatch):
    class Router:
        def db_for_write(self, *_, **__):
            return app.db.alias

    class OnlyA(models.Manager):
        def get_queryset(self):
            return super().get_queryset().filter(name="same-a")

    fields = {
        "name": models.CharField(primary_key=True),
        "objects": OnlyA(),
        "__module__": __name__,
    }
    meta = type("Meta", (), {"app_label": f"comparison_{kind}", "db_table": "item"})
    rows = type("Row", (models.Model,), {**fields, "Meta": meta}).objects
    monkeypatch.setattr(router, "routers", [Router()])

    def run(work, is_block):
        with block(app, app.db.alias) if is_block else transaction.atomic(app.db.alias):
            work()

    for work in [
        lambda: rows.update(name="same-c"),
        lambda: rows.using(app.db.alias).select_for_update().get().delete(),
        lambda: (rows.create(name="same-c"), rows.create(name="same-b")),
    ]:
        own, ours = (
            ending(app, ["item"], lambda way=way, work=work: run(work, way))
            for way in (False, True)
        )
        assert ours == own


async def make_serializable(app):
    await app.run("SET default_transaction_isolation = serializable")
    if app.library != "django":
        await done(app.db.commit())


@over(POSTGRES)
async def test_a_table_lock_after_settings_and_savepoints_precedes_the_snapshot(app):
    await make_serializable(app)
    with app.database.connect() as rival:
        async with app.joined():
            with outside_transaction():
                rival.execute("INSERT INTO item VALUES (%s)", [app.gid])
            await app.run("SET LOCAL app.tenant = 'a;'")
            with pytest.raises(Exception, match="could not obtain lock"):
                async with app.savepoint():
                    await app.run("LOCK TABLE item NOWAIT")
            rival.commit()
            async with app.savepoint():
                await app.run("LOCK TABLE item")
                seen = "name || current_setting('app.tenant')"
                await app.run(f"INSERT INTO item SELECT {seen} FROM item WHERE name = '{app.gid}'")
    assert app.has(f"{app.gid}a;")


@over([("postgres", "psycopg")])
async def test_a_table_lock_works_with_rows_that_are_dictionaries(app):
    app.db.row_factory = dict_row
    async with app.joined():
        await app.run("LOCK TABLE item")
        await app.run(f"INSERT INTO item VALUES ('{app.gid}')")
    assert app.has(app.gid)


@over([("postgres", "session")])
async def test_a_table_lock_after_a_listeners_statement_is_refused(app):
    await make_serializable(app)
    setting = "SET LOCAL app.tenant = 'a'"
    event.listen(app.db, "after_begin", lambda _, __, db: db.exec_driver_sql(setting))
    with pytest.raises(RuntimeError, match="cannot be repeated"):
        async with app.joined():
            await app.run("LOCK TABLE item")
