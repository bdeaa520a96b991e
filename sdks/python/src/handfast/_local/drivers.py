"""Guards for a function whose `db` is a connection of PyMySQL, mysqlclient, psycopg2 or sqlite3."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from .._db.connection import ENDS_EARLY, finish
from .other_connections import address_of_mysql
from .running import RunningStep, address
from .unseen_locks import UnseenLocks

# Constants of SQLite's authorizer. Python can be built without the module sqlite3.
_SQLITE_OK, _SQLITE_DENY, _SQLITE_TRANSACTION = 0, 1, 22


def guard(db: Any, step: RunningStep) -> contextlib.AbstractContextManager[None]:
    if hasattr(db, "set_authorizer"):
        return _guard_sqlite(db, step)
    if hasattr(db, "cursor_factory"):
        return _guard_psycopg2(db, step)
    return _guard_mysql(db, step) if hasattr(db, "query") else contextlib.nullcontext()


@contextlib.contextmanager
def _guard_sqlite(db: Any, step: RunningStep) -> Iterator[None]:
    """Its class is written in C, but `commit()` too must pass the authorizer."""

    def authorize(action: int, *_: object) -> int:
        if action == _SQLITE_TRANSACTION:
            step.watch.refuse(ENDS_EARLY)
            return _SQLITE_DENY
        return _SQLITE_OK

    with contextlib.closing(db.cursor()) as cursor:
        cursor.row_factory = None
        _, _, path = cursor.execute("PRAGMA database_list").fetchall()[0]
    step.address = address("sqlite", None, None, path)
    db.set_authorizer(authorize)
    try:
        yield
    except db.DatabaseError:
        # SQLite itself says only "not authorized".
        step.watch.check()
        raise
    finally:
        db.set_authorizer(lambda *_: _SQLITE_OK)


@contextlib.contextmanager
def _guard_psycopg2(db: Any, step: RunningStep) -> Iterator[None]:
    """Keeps table locks before the snapshot, or refuses those of a cursor with its own factory."""
    watch, locks, original = step.watch, step.watch.table_locks, db.cursor_factory
    if locks is None:
        yield
        return
    unseen = UnseenLocks(locks, watch)
    with db.cursor() as cursor:
        base: Any = type(cursor)

    def execute(self: Any, query: Any, *arguments: Any, **options: Any) -> Any:
        if watch.is_paused:
            return base.execute(self, query, *arguments, **options)
        text = query.as_string(self) if hasattr(query, "as_string") else query
        text = text.decode(errors="replace") if isinstance(text, bytes) else str(text)
        with unseen.around(text):
            finish(watch.lock_first(text))
            with watch.noting_errors():
                result = base.execute(self, query, *arguments, **options)
            locks.note_sent(text)
        return result

    def executemany(self: Any, *arguments: Any, **options: Any) -> Any:
        with watch.noting_errors():
            return base.executemany(self, *arguments, **options)

    methods = {"execute": execute, "executemany": executemany}
    db.cursor_factory = type(base.__name__, (base,), methods)
    try:
        yield
    finally:
        db.cursor_factory = original
        unseen.check()


@contextlib.contextmanager
def _guard_mysql(db: Any, step: RunningStep) -> Iterator[None]:
    """Every cursor sends its statements through the connection's `query`."""
    original = db.query

    def query(sql: Any, *arguments: Any, **options: Any) -> Any:
        text = sql if isinstance(sql, str) else bytes(sql).decode(errors="replace")
        step.watch.before_statement(text, db)
        with step.watch.noting_errors():
            result = original(sql, *arguments, **options)
        step.watch.after_statement(text)
        return result

    def refuse(*_: object) -> None:
        raise step.watch.refuse(ENDS_EARLY)

    step.address = address_of_mysql(db)
    # Both of the others commit the open transaction.
    hooks = {"query": query, "begin": refuse, "autocommit": refuse}
    vars(db).update(hooks)
    try:
        yield
    finally:
        for hook in hooks:
            del vars(db)[hook]
