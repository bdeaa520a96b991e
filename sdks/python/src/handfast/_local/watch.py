"""Follows the application's statements: its savepoints, and attempts to end the transaction."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

from .._db.connection import finish
from .._db.driver_errors import is_rollback
from .statements import Statement, inverts_backslashes, is_plain_work, parse
from .table_locks import TableLocks

ENDED = (
    "the local transaction ended inside the block or step, so its work is lost: "
    "close the session only afterwards, leave commit and rollback to the SDK, "
    "and use a savepoint around what may fail"
)
COMMITS = "the block commits when it ends: call `flush()` instead of `commit()`"
_ROLLBACK_CALLED = (
    "`rollback()` was called inside the block or step, so its work cannot commit: "
    "use a savepoint around what may fail"
)
_ENDS_BY_SQL = (
    "this statement would end the local transaction: leave commit and rollback to the SDK, "
    "and on MariaDB and MySQL change tables outside the block or step"
)
_SAVEPOINTS_UNKNOWN = (
    "a string of several statements has failed, so the state of its savepoints is not known: "
    "send each statement about a savepoint by itself"
)


class Misuse(RuntimeError):
    """The application's code breaks a rule of the SDK. The message holds none of its data."""


def caller() -> object:
    """The running task, or else the thread."""
    try:
        return asyncio.current_task()
    except RuntimeError:
        return threading.current_thread()


@dataclass(eq=False)
class Savepoint:
    """`key` is its name in SQL, or the library's object for it."""

    key: object
    opener: object = field(default_factory=caller)
    is_open: bool = True
    is_rolled_back: bool = False


class Watch:
    """The state of one local transaction, as far as its library's hooks show it."""

    def __init__(self, database: str) -> None:
        self.savepoints: list[Savepoint] = []
        self.refusal: str | None = None
        """Why the transaction takes no more work. Once set, it stays."""
        self.conflict: BaseException | None = None
        """Its first serialization failure or deadlock, even if the application has caught that."""
        self.table_locks: TableLocks | None = None
        """For a transaction in PostgreSQL that begins with a query of the SDK's."""
        self._is_mysql = database == "mysql"
        self._is_inverted = False
        self.is_paused = False
        self._are_savepoints_unknown = False

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """For the SDK's own statements."""
        self.is_paused = True
        try:
            yield
        finally:
            self.is_paused = False

    def refuse(self, why: str) -> Misuse:
        """Ends the transaction's work, and returns the error to raise."""
        self.refusal = self.refusal or why
        return Misuse(why)

    def note_error(self, error: BaseException) -> None:
        if self.conflict is None and is_rollback(error):
            self.conflict = error

    @contextlib.contextmanager
    def noting_errors(self) -> Iterator[None]:
        """Around a statement."""
        try:
            yield
        except Exception as error:
            self.note_error(error)
            raise

    def hook_rollback(self, db: Any) -> Callable[[], None]:
        """For a library that refuses `rollback()`, and goes on if that error is caught.

        Returns the function that removes the hook.
        """
        original, is_replaced = db.rollback, "rollback" in vars(db)

        def rollback() -> Any:
            self.refuse(_ROLLBACK_CALLED)
            return original()

        def remove() -> None:
            if is_replaced:
                db.rollback = original
            else:
                del db.rollback

        db.rollback = rollback
        return remove

    def check(self) -> None:
        if self._are_savepoints_unknown:
            self.refuse(_SAVEPOINTS_UNKNOWN)
        if self.refusal:
            raise Misuse(self.refusal)

    async def lock_first(self, sql: str) -> None:
        """An asynchronous driver awaits this before `before_statement`."""
        if self.table_locks and not self.is_paused and self.table_locks.is_needed_for(sql):
            self.check()
            with self.paused():
                await self.table_locks.lock_first(sql, self.refuse)

    def before_statement(self, sql: str, driver: Any = None) -> None:
        """Raises if the string would end the transaction, or run outside it."""
        if self.is_paused:
            return
        locks = self.table_locks
        if is_plain_work(sql):
            # The usual string. What follows would come to the same, in several times as long.
            if locks:
                locks.has_queried = True
            return self.check()
        if locks and not locks.db.is_async:
            finish(self.lock_first(sql))
        if self._are_savepoints_unknown:
            self.refuse(_SAVEPOINTS_UNKNOWN)
        # Kept for `after_statement`, because the string may change the setting.
        self._is_inverted = "\\" in sql and inverts_backslashes(driver)
        statements = parse(sql, is_mysql=self._is_mysql, is_inverted=self._is_inverted)
        # A library that unwinds its savepoints must not hide the error that made it do so.
        if not statements or not all(statement.name for statement in statements):
            self.check()
        if any(statement.kind == "end" for statement in statements):
            raise self.refuse(_ENDS_BY_SQL)
        # If the string fails, its first savepoints stay, and its last statement has no effect.
        # Nothing tells which of the others have run.
        first = _leading_savepoints(statements)
        for statement in first:
            self.begin_savepoint(statement.name)
        self._are_savepoints_unknown = any(one.name for one in statements[len(first) : -1])

    def after_statement(self, sql: str) -> None:
        """Notes a string that has succeeded."""
        if self.is_paused:
            return
        if self.table_locks:
            self.table_locks.note_sent(sql)
        self._are_savepoints_unknown = False
        if is_plain_work(sql):
            return
        statements = parse(sql, is_mysql=self._is_mysql, is_inverted=self._is_inverted)
        for kind, name in statements[len(_leading_savepoints(statements)) :]:
            if kind == "savepoint":
                self.begin_savepoint(name)
            elif kind == "release":
                self.end_savepoint(name, is_rolled_back=False)
            elif kind == "rollback_to" and self.end_savepoint(name, is_rolled_back=True):
                # In SQL a savepoint outlives a rollback to it.
                self.begin_savepoint(name)

    def begin_savepoint(self, key: object) -> None:
        self.savepoints.append(Savepoint(key))

    def end_savepoint(self, key: object, *, is_rolled_back: bool) -> bool:
        """Ends it and all later ones. Returns whether it was open."""
        for at in reversed(range(len(self.savepoints))):
            if self.savepoints[at].key == key:
                for savepoint in self.savepoints[at:]:
                    savepoint.is_open, savepoint.is_rolled_back = False, is_rolled_back
                del self.savepoints[at:]
                return True
        return False


def _leading_savepoints(statements: list[Statement]) -> list[Statement]:
    return list(itertools.takewhile(lambda one: one.kind == "savepoint", statements[:-1]))
