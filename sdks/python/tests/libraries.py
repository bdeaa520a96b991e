"""One application, written for every library that can join, on the real node and databases."""

import contextlib
import inspect
import uuid

import django
import psycopg
import pytest
import sqlalchemy as sa
from django.conf import settings
from django.db import connections
from django.db import transaction as django_transaction
from recorder import ended
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from handfast import AsyncHandfast, Handfast

ALCHEMY = ["session", "connection", "async_session", "async_connection", "async_psycopg_session"]
PSYCOPG = ["psycopg", "psycopg_autocommit", "async_psycopg"]
POSTGRES = [("postgres", library) for library in [*ALCHEMY, *PSYCOPG, "django"]]
ALL = POSTGRES + [("mysql", library) for library in [*ALCHEMY[:4], "django"]]
OWN_CONNECTIONS = [("mysql", one) for one in ("connection", "async_connection", "django")]


def over(pairs):
    return pytest.mark.parametrize(("kind", "library"), pairs)


def both(*libraries):
    return over([pair for pair in ALL if pair[1] in libraries])


class Base(orm.DeclarativeBase):
    pass


class Item(Base):
    __tablename__ = "item"
    name: orm.Mapped[str] = orm.mapped_column(primary_key=True)


async def done(value):
    return await value if inspect.isawaitable(value) else value


@contextlib.asynccontextmanager
async def entered(block):
    async with contextlib.AsyncExitStack() as stack:
        is_async = hasattr(block, "__aenter__")
        yield await done((stack.enter_async_context if is_async else stack.enter_context)(block))


async def row_of(app, sql):
    if app.library == "django":
        with app.db.cursor() as cursor:
            cursor.execute(sql)
            return cursor.fetchone()
    return tuple((await app.run(sql)).one())


class App:
    """One library's session or connection, and a client that fits it."""

    def __init__(self, world, library, db):
        self.database, self.node, self.bus = world
        self.library, self.db = library, db
        self.hf = (AsyncHandfast if "async" in library else Handfast)(self.node.url)
        self.gid = uuid.uuid4().hex
        self.bus.answer = lambda _: (200, {})

    async def run(self, sql):
        if self.library == "django":
            return self.db.cursor().execute(sql)
        return await done(self.db.execute(sql if self.library in PSYCOPG else sa.text(sql)))

    async def insert(self, name=None):
        await self.run(f"INSERT INTO item VALUES ('{name or self.gid}')")

    def has(self, name=None):
        return bool(self.database.run("SELECT 1 FROM item WHERE name = %s", [name or self.gid]))

    def ended(self):
        with Handfast(self.node.url) as hf:
            return ended(hf, self.gid)

    def told(self):
        return sum(
            one.body.get("id") == f"{self.gid}/delivery-1" for one in self.bus.requests if one.body
        )

    def types(self):
        """The types of the messages that this run has sent."""
        bodies = [one.body for one in self.bus.requests if one.body]
        return sorted(body["type"] for body in bodies if body.get("id", "").startswith(self.gid))

    def savepoint(self):
        if self.library == "django":
            return entered(django_transaction.atomic(self.db.alias))
        return entered(self.db.transaction() if self.library in PSYCOPG else self.db.begin_nested())

    @contextlib.asynccontextmanager
    async def joined(self, **options):
        async with entered(self.hf.transaction(self.gid, **options)) as tx:
            await done(tx.join("db", self.db))
            yield tx

    @contextlib.asynccontextmanager
    async def outbox(self, **options):
        block = self.hf.outbox(self.db, self.gid, ask=("bus", "POST /ask"), **options)
        async with entered(block) as outbox:
            await done(outbox.deliver("bus", "T"))
            yield outbox

    async def assert_usable(self):
        """What the block leaves behind takes part in the next one."""
        self.gid = uuid.uuid4().hex
        async with self.joined():
            await self.insert()
        assert self.has()


async def connect(stack, database, library):
    if library == "django":
        if not settings.configured:
            settings.configure()
            django.setup()
        alias = database.name
        connections.settings[alias] = connections.configure_settings(
            {"default": database.django()}
        )["default"]
        stack.callback(connections.settings.pop, alias)
        stack.callback(connections[alias].close)
        return connections[alias]
    if library in PSYCOPG:
        kind = psycopg.AsyncConnection if "async" in library else psycopg.Connection
        db = await done(kind.connect(database.url, autocommit="autocommit" in library))
    else:
        # One connection, so that the next block gets what the last one has left in the pool.
        pool = {"pool_size": 1, "max_overflow": 0}
        if "async" in library:
            url = database.sqlalchemy() if "psycopg" in library else database.sqlalchemy_async()
            engine, session = create_async_engine(url, **pool), AsyncSession
        else:
            url = database.sqlalchemy("postgresql+psycopg2" if "psycopg2" in library else None)
            engine, session = sa.create_engine(url, **pool), orm.Session
        stack.push_async_callback(lambda: done(engine.dispose()))
        db = session(engine) if "session" in library else await done(engine.connect())
    stack.push_async_callback(lambda: done(db.close()))
    return db
