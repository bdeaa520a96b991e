"""Follows the application's statements: its savepoints, and attempts to end the transaction."""

from __future__ import annotations

import asyncio
import contextlib
import re
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field

ENDED = (
    "the local transaction ended inside the block, so its work is lost: "
    "close the session only after the block, leave commit and rollback to it, "
    "and use a savepoint around what may fail"
)
COMMITS = "the block commits when it ends: call `flush()` instead of `commit()`"
_ENDS_BY_SQL = (
    "this statement would end the local transaction: leave commit and rollback to the block, "
    "and on MariaDB and MySQL change tables outside it"
)

_COMMENTS = re.compile(r"(?:\s+|--[^\n]*|/\*.*?\*/)*", re.DOTALL)
_SAVEPOINT = re.compile(
    r"(?:(?P<begin>SAVEPOINT)|(?P<release>RELEASE)|ROLLBACK\s+(?:(?:WORK|TRANSACTION)\s+)?TO)\s+"
    r"(?:SAVEPOINT\s+)?(?P<name>\"[^\"]+\"|`[^`]+`|[\w$]+)",
    re.IGNORECASE,
)
_ENDS = re.compile(r"(COMMIT|END|ROLLBACK|ABORT|PREPARE\s+TRANSACTION)\b", re.IGNORECASE)
_COMMITS_IN_MYSQL = re.compile(
    r"(?!(CREATE|DROP)\s+(OR\s+REPLACE\s+)?TEMPORARY\b|DROP\s+PREPARE\b|BEGIN\s+NOT\b)"
    r"(BEGIN|START|CREATE|ALTER|DROP|RENAME|TRUNCATE|LOCK|GRANT|REVOKE|OPTIMIZE)\b",
    re.IGNORECASE,
)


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
        self._is_mysql = database == "mysql"
        self._is_paused = False

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """For the SDK's own statements."""
        self._is_paused = True
        try:
            yield
        finally:
            self._is_paused = False

    def refuse(self, why: str) -> RuntimeError:
        """Ends the transaction's work, and returns the error to raise."""
        self.refusal = self.refusal or why
        return RuntimeError(why)

    def check(self) -> None:
        if self.refusal:
            raise RuntimeError(self.refusal)

    def before_statement(self, sql: str) -> None:
        """Raises for a statement that would end the transaction, or run outside it."""
        start = _start_of(sql)
        # A library that unwinds its savepoints must not hide the error that made it do so.
        if self._is_paused or _SAVEPOINT.match(sql, start):
            return
        self.check()
        if _ENDS.match(sql, start) or (self._is_mysql and _COMMITS_IN_MYSQL.match(sql, start)):
            raise self.refuse(_ENDS_BY_SQL)

    def after_statement(self, sql: str) -> None:
        """Notes a statement that has succeeded."""
        if self._is_paused or not (found := _SAVEPOINT.match(sql, _start_of(sql))):
            return
        name = found["name"].strip('"`').lower()
        if found["begin"]:
            self.begin_savepoint(name)
        elif found["release"]:
            self.end_savepoint(name, is_rolled_back=False)
        elif self.end_savepoint(name, is_rolled_back=True):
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


def _start_of(sql: str) -> int:
    comments = _COMMENTS.match(sql)
    return comments.end() if comments else 0
