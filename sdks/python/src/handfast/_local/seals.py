"""Keeps writes off a session or connection at a time when they would commit by themselves."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from typing import Any

from .writes import may_write

_ATTRIBUTE = "_handfast_seal"


class Seal:
    """Calls `check`, which may raise, before each write through `db`. It replaces an older seal.

    It has no effect on a connection of Django, since other threads have their own.
    """

    def __init__(self, db: Any, check: Callable[[], None]) -> None:
        self._check: Callable[[], None] | None = check
        target = self._target = _blocking(db)
        self._cursor_factory: type | None = None
        unseal(target)
        vars(target)[_ATTRIBUTE] = self
        if _is_instance(target, "sqlalchemy.orm", "Session"):
            _listen(target, "after_begin", _after_begin)
            _listen(target, "before_attach", _before_attach)
        elif _is_instance(target, "sqlalchemy", "Connection"):
            _listen(target, "before_cursor_execute", _before_cursor_execute)
        elif _is_instance(target, "psycopg", "BaseConnection"):
            target.cursor_factory = self._cursor_factory = _sealed_cursor(target.cursor_factory)

    def lift(self) -> None:
        sealed, self._check, self._cursor_factory = self._cursor_factory, None, None
        if sealed and self._target.cursor_factory is sealed:
            self._target.cursor_factory = sealed.__bases__[0]

    def before_write(self) -> None:
        if check := self._check:
            check()

    def before_statement(self, sql: str, *, is_mysql: bool) -> None:
        if self._check and may_write(sql, is_mysql=is_mysql):
            self.before_write()


def unseal(db: Any) -> None:
    if seal := vars(_blocking(db)).get(_ATTRIBUTE):
        seal.lift()


def is_pooled(db: Any) -> bool:
    """Whether psycopg's pool will lend this same object to unrelated code."""
    return _is_instance(db, "psycopg", "BaseConnection") and hasattr(db, "_pool")


def _blocking(db: Any) -> Any:
    """The asyncio classes of SQLAlchemy wrap the blocking ones."""
    return getattr(db, "sync_session", None) or getattr(db, "sync_connection", None) or db


def _is_instance(target: object, module: str, name: str) -> bool:
    """Looks only at libraries that the application has imported."""
    return isinstance(target, getattr(sys.modules.get(module), name, ()))


def _listen(target: object, name: str, listener: Callable[..., None]) -> None:
    """The listener stays, because another thread may be running it."""
    from sqlalchemy import event

    if not event.contains(target, name, listener):
        event.listen(target, name, listener)


def _after_begin(session: Any, _: object, connection: Any) -> None:
    vars(connection)[_ATTRIBUTE] = vars(session)[_ATTRIBUTE]
    _listen(connection, "before_cursor_execute", _before_cursor_execute)


def _before_attach(session: Any, _: object) -> None:
    vars(session)[_ATTRIBUTE].before_write()


def _before_cursor_execute(connection: Any, _: object, sql: str, *__: object) -> None:
    is_mysql = connection.dialect.name in ("mysql", "mariadb")
    vars(connection)[_ATTRIBUTE].before_statement(sql, is_mysql=is_mysql)


# Tracing libraries make a class for each connection.
@functools.lru_cache(maxsize=64)
def _sealed_cursor(base: type) -> type:
    def sealed(name: str) -> Callable[..., Any]:
        def method(self: Any, *arguments: Any, **options: Any) -> Any:
            query: Any = arguments[0] if arguments else options.get("query", "COPY")
            if hasattr(query, "as_string"):
                query = query.as_string(self.connection)
            text = query.decode(errors="replace") if isinstance(query, bytes) else str(query)
            if seal := vars(self.connection).get(_ATTRIBUTE):
                seal.before_statement(text, is_mysql=False)
            return getattr(base, name)(self, *arguments, **options)

        return method

    methods = {name: sealed(name) for name in ("execute", "executemany", "copy", "stream")}
    return type(base.__name__, (base,), methods)
