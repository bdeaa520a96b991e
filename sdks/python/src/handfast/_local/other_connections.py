"""Hooks that show each statement of a library to the enclosing blocks and steps.

They are on the libraries' classes, because the SDK is never given these connections.
"""

from __future__ import annotations

import functools
import inspect
import sys
from collections.abc import Callable, Iterable
from typing import Any

from .enclosing import check_statement, enclosing, is_enclosed
from .running import address

_MYSQL = ("mysql", "mariadb")
_KINDS = {"postgresql": "postgres", "mariadb": "mysql"}


def watch_other_connections() -> None:
    """Hooks the libraries that the application has imported so far.

    Call it early too, because SQLAlchemy takes no listener safely while threads run queries.
    """
    for library, hook in _HOOKS.items():
        if library in sys.modules:
            hook()


def text_of(query: Any, connection: Any = None) -> str:
    """The SQL of any form of query that a driver takes."""
    if isinstance(query, str):
        return query
    if isinstance(query, bytes | bytearray):
        return query.decode(errors="replace")
    if hasattr(query, "as_string"):
        return str(query.as_string(connection))
    # A template string, whose values are parameters.
    return "?".join(getattr(query, "strings", ()))


def address_of_engine(engine: Any) -> object:
    url, kind = engine.url, _KINDS.get(engine.name, engine.name)
    # An engine with a `creator` has an empty URL.
    known = url.database and address(kind, url.host, url.port, url.database)
    return known or engine.pool


def address_of_django(db: Any) -> object:
    settings, kind = db.settings_dict, _KINDS.get(db.vendor, db.vendor)
    return address(kind, settings["HOST"], settings["PORT"], settings["NAME"])


def address_of_psycopg(db: Any) -> object:
    return address("postgres", db.info.host, db.info.port, db.info.dbname)


def address_of_mysql(db: Any) -> object:
    name = getattr(db, "db", None)
    name = name.decode() if isinstance(name, bytes) else name
    return address("mysql", getattr(db, "host", None), db.port, name)


def _check_before(kind: type, methods: Iterable[str], check: Callable[[Any, Any], None]) -> None:
    """`check` takes the instance and the query, which is the methods' first parameter."""

    def checked(original: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(original)
        def method(self: Any, *arguments: Any, **options: Any) -> Any:
            if enclosing():
                named = options.get("query") or options.get("sql") or options.get("statement")
                check(self, arguments[0] if arguments else named)
            return original(self, *arguments, **options)

        is_async = inspect.iscoroutinefunction(original)
        return inspect.markcoroutinefunction(method) if is_async else method

    for name in methods:
        setattr(kind, name, checked(getattr(kind, name)))


@functools.cache
def _hook_sqlalchemy() -> None:
    from sqlalchemy import Connection, Engine, event

    @event.listens_for(Engine, "before_cursor_execute")
    def check(db: Connection, _: Any, sql: str, *__: Any) -> None:
        if enclosing():
            driver, is_mysql = db.connection.driver_connection, db.dialect.name in _MYSQL
            check_statement(driver, sql, lambda: address_of_engine(db.engine), is_mysql=is_mysql)


@functools.cache
def _hook_django() -> None:
    from django.db.backends.utils import CursorWrapper

    def check(cursor: Any, query: Any) -> None:
        db = cursor.db
        # If a joined connection has connected anew, its own guard names that cause.
        if is_enclosed(db):
            return
        sql, is_mysql = text_of(query, db.connection), db.vendor == "mysql"
        check_statement(db.connection, sql, lambda: address_of_django(db), is_mysql=is_mysql)

    _check_before(CursorWrapper, ["execute", "executemany"], check)
    _check_before(CursorWrapper, ["callproc"], lambda cursor, _: check(cursor, "CALL"))


@functools.cache
def _hook_psycopg() -> None:
    from psycopg import AsyncCursor, Cursor

    def check(cursor: Any, query: Any) -> None:
        db = cursor.connection
        check_statement(db, text_of(query, db), lambda: address_of_psycopg(db), is_mysql=False)

    for kind in (Cursor, AsyncCursor):
        _check_before(kind, ["execute", "executemany", "copy", "stream"], check)


@functools.cache
def _hook_pymysql() -> None:
    from pymysql.connections import Connection

    def check(db: Any, query: Any) -> None:
        check_statement(db, text_of(query), lambda: address_of_mysql(db), is_mysql=True)

    _check_before(Connection, ["query"], check)


_HOOKS = {
    "sqlalchemy": _hook_sqlalchemy,
    "django.db": _hook_django,
    "psycopg": _hook_psycopg,
    "pymysql": _hook_pymysql,
}
