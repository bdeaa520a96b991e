"""A database of a test's own, on one of the test servers."""

import contextlib
import os
import uuid
from urllib.parse import unquote, urlsplit

import psycopg
import pymysql

VARIABLES = {"postgres": "HANDFAST_TEST_POSTGRES", "mysql": "HANDFAST_TEST_MYSQL"}
DRIVERS = {"postgres": "postgresql+psycopg", "mysql": "mysql+pymysql"}
ASYNC_DRIVERS = {"postgres": "postgresql+asyncpg", "mysql": "mysql+aiomysql"}


class Database:
    def __init__(self, kind, url):
        self.kind = kind
        self.url = url
        self.parts = urlsplit(url)
        self.name = self.parts.path[1:]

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
        with contextlib.closing(self.connect(autocommit=True)) as connection:
            cursor = connection.cursor()
            cursor.execute(sql, params)
            return list(cursor.fetchall()) if cursor.description else []


@contextlib.contextmanager
def fresh(kind, index=0):
    urls = os.environ.get(VARIABLES[kind])
    assert urls, f"set {VARIABLES[kind]}"
    server = Database(kind, urls.split(",")[index])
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
            server.run(f"DROP DATABASE {name} WITH (FORCE)")
        else:
            server.run(f"DROP DATABASE {name}")
