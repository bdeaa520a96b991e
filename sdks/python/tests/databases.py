"""A database of a test's own, on one of the test servers."""

import contextlib
import functools
import os
import uuid
from urllib.parse import unquote, urlsplit

import psycopg
import pymysql

from handfast import outside_transaction

VARIABLES = {"postgres": "HANDFAST_TEST_POSTGRES", "mysql": "HANDFAST_TEST_MYSQL"}
DRIVERS = {"postgres": "postgresql+psycopg", "mysql": "mysql+pymysql"}
ASYNC_DRIVERS = {"postgres": "postgresql+asyncpg", "mysql": "mysql+aiomysql"}

# For TLS, PyMySQL loads all root certificates on each connection, also under an ORM.
# MySQL needs TLS only for a password.
if not urlsplit(os.environ.get(VARIABLES["mysql"], "")).password:
    pymysql.connect = functools.partial(pymysql.connect, ssl_disabled=True)


class Database:
    def __init__(self, kind, url):
        self.kind = kind
        self.url = url
        self.parts = urlsplit(url)
        self.name = self.parts.path[1:]
        self._idle = []

    def sqlalchemy(self, driver=None):
        return self.parts._replace(scheme=driver or DRIVERS[self.kind]).geturl()

    def sqlalchemy_async(self):
        return self.sqlalchemy(ASYNC_DRIVERS[self.kind])

    def login(self):
        return {
            "host": self.parts.hostname,
            "port": self.parts.port,
            "user": unquote(self.parts.username),
            "password": unquote(self.parts.password or ""),
        }

    def django(self):
        """An entry of Django's `DATABASES`."""
        pymysql.install_as_MySQLdb()
        engine = {"postgres": "postgresql", "mysql": "mysql"}[self.kind]
        login = {key.upper(): value for key, value in self.login().items()}
        return {"ENGINE": f"django.db.backends.{engine}", "NAME": self.name, **login}

    def connect(self, autocommit=False):
        if self.kind == "postgres":
            return psycopg.connect(self.url, autocommit=autocommit)
        return pymysql.connect(**self.login(), database=self.name, autocommit=autocommit)

    def run(self, sql, params=None):
        """Commits one statement, and returns its rows."""
        # A new connection costs far more than a statement.
        try:
            connection = self._idle.pop()
        except IndexError:
            connection = self.connect(autocommit=True)
        try:
            # It stands for another process, also if a test calls it inside a block.
            with outside_transaction(), connection.cursor() as cursor:
                cursor.execute(sql, params)
                rows = list(cursor.fetchall()) if cursor.description else []
        except BaseException:
            connection.close()
            raise
        self._idle.append(connection)
        return rows

    def close(self):
        while self._idle:
            self._idle.pop().close()


@functools.cache
def server_at(kind, url):
    return Database(kind, url)


@contextlib.contextmanager
def fresh(kind, index=0):
    urls = os.environ.get(VARIABLES[kind])
    assert urls, f"set {VARIABLES[kind]}"
    server = server_at(kind, urls.split(",")[index])
    name = f"py_{uuid.uuid4().hex[:12]}"
    server.run(f"CREATE DATABASE {name}")
    database = Database(kind, server.parts._replace(path=f"/{name}").geturl())
    try:
        yield database
    finally:
        if kind == "postgres":
            prepared = "SELECT gid FROM pg_prepared_xacts WHERE database = %s"
            for (gid,) in server.run(prepared, [name]):
                database.run(f"ROLLBACK PREPARED '{gid}'")
        database.close()
        server.run(f"DROP DATABASE {name}" + " WITH (FORCE)" * (kind == "postgres"))
