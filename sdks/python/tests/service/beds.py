"""Each library on each database, behind one interface for blocking code and asyncio."""

import contextlib
import sqlite3

import psycopg
import pytest
import sqlalchemy
from databases import fresh
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker
from sqlalchemy.pool import NullPool

from handfast import barrier, fence
from handfast._db.connection import adapt, is_async_source, resolved, transaction_async

KINDS = ["postgres", "mysql", "sqlite"]
LIBRARIES = ["driver", "session", "async_session"]
ALL = [f"{kind}-{library}" for kind in KINDS for library in LIBRARIES]
ALL += ["postgres-engine", "postgres-async_driver"]


class Sqlite:
    kind = "sqlite"

    def __init__(self, path):
        self.path = path

    def connect(self, autocommit=False):
        return sqlite3.connect(self.path, timeout=30, isolation_level=None if autocommit else "")

    def sqlalchemy(self):
        return f"sqlite:///{self.path}"

    def sqlalchemy_async(self):
        return f"sqlite+aiosqlite:///{self.path}"

    def run(self, sql):
        with contextlib.closing(self.connect(autocommit=True)) as connection:
            return connection.execute(sql).fetchall()


def source_of(database, library):
    if library == "driver":
        return database.connect
    if library == "async_driver":

        async def connect():
            return await psycopg.AsyncConnection.connect(database.url)

        return connect
    if library == "async_session":
        url = database.sqlalchemy_async()
        return async_sessionmaker(create_async_engine(url, poolclass=NullPool))
    engine = sqlalchemy.create_engine(database.sqlalchemy(), poolclass=NullPool)
    return engine if library == "engine" else sessionmaker(engine)


def install(database):
    """The SDK's tables, and one card with a credit of 1000."""
    with contextlib.closing(database.connect(autocommit=True)) as connection:
        barrier.install(connection)
        fence.install(connection)
    database.run("CREATE TABLE card (id integer PRIMARY KEY, credit integer NOT NULL)")
    database.run("INSERT INTO card VALUES (7, 1000)")


def credit(database):
    return database.run("SELECT credit FROM card")[0][0]


async def add(db, amount):
    await adapt(db).run([f"UPDATE card SET credit = credit + {amount}"])


class Bed:
    def __init__(self, database, library):
        self.database, self.source = database, source_of(database, library)
        self.is_async = is_async_source(self.source)

    def transaction(self):
        return transaction_async(self.source)

    async def call(self, module, name, *arguments):
        """Calls the blocking function, or its twin for asyncio."""
        return await resolved(getattr(module, name + "_async" * self.is_async)(*arguments))


@contextlib.contextmanager
def opened(kind, directory):
    with contextlib.ExitStack() as stack:
        is_file = kind == "sqlite"
        database = Sqlite(directory / "db") if is_file else stack.enter_context(fresh(kind))
        install(database)
        yield database


@pytest.fixture(params=ALL)
def bed(request, tmp_path):
    kind, library = request.param.split("-")
    with opened(kind, tmp_path) as database:
        yield Bed(database, library)


@pytest.fixture(params=KINDS)
def any_database(request, tmp_path):
    with opened(request.param, tmp_path) as database:
        yield database
