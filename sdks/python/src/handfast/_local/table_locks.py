"""Keeps `LOCK TABLE` before the snapshot of a PostgreSQL transaction.

Above read committed, the first query takes the snapshot, and the SDK's opening statements are
queries. After a later lock, the application would not see what its last holder has committed. So if
a `LOCK` comes before the application's first query, the transaction begins again with that lock.
"""

from __future__ import annotations

import contextlib
import itertools
import re
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from .._db.connection import Db
from .statements import is_plain_work, texts

# The isolation level; whether the transaction has used no table but the SDK's, since the hooks do
# not see `COPY`; how to set what a lock depends on without a query; and how to restore what the
# SDK's statements depend on. The columns have names because a row may be a dictionary.
_SETTINGS = """SELECT
current_setting('transaction_isolation'), (
SELECT count(DISTINCT relation) <= 1 FROM pg_locks JOIN pg_class ON pg_class.oid = relation
WHERE pid = pg_backend_pid() AND relation >= 16384 AND relkind NOT IN ('i', 't')
AND mode IN ('AccessShareLock', 'RowShareLock', 'RowExclusiveLock')) AS is_unused,
string_agg(concat('SET LOCAL ', name, ' = ', CASE name WHEN 'search_path' THEN (
SELECT coalesce(string_agg(quote_ident(s), ', '), 'pg_catalog')
FROM unnest(current_schemas(false)) s) ELSE quote_literal(current_setting(name)) END), '; '),
'SELECT ' || string_agg(concat('set_config(', quote_literal(name), ', ',
quote_literal(current_setting(name)), ', true)'), ', ') FILTER (WHERE n > 3) AS restore
FROM unnest(ARRAY['application_name', 'statement_timeout', 'idle_in_transaction_session_timeout',
'lock_timeout', 'search_path', 'role']) WITH ORDINALITY AS setting (name, n)"""
_ROLL_BACK = "ROLLBACK AND CHAIN"
_FAIL_AS_THE_LOCK = "DO 'BEGIN RAISE ''Handfast could not take the lock''; END'"
_SNAPSHOT_FREE = re.compile(r"(LOCK|SET|RESET|SHOW|SAVEPOINT|RELEASE|ROLLBACK)\b", re.IGNORECASE)
_LOCK = re.compile(r"LOCK\b", re.IGNORECASE)
_LOCK_OR_SET = re.compile(r"(LOCK|SET)\b", re.IGNORECASE)
_LOCK_MODE = re.compile(
    r"(?P<tables>LOCK\b.*?)\s*(\bIN\s+ACCESS\s+EXCLUSIVE\s+MODE|(?P<weaker>\bIN\s[A-Z\s]+\sMODE))?"
    r"(?P<nowait>\s*\bNOWAIT)?",
    re.IGNORECASE | re.DOTALL,
)
_PLACEHOLDER = re.compile(r"%|\$\d")
_NOT_REPEATABLE = (
    "at this isolation level, `LOCK` must come before Handfast's statements, and what was sent "
    "before it cannot be repeated: send those statements in the block or step, not from a "
    "listener, and without parameters"
)

Opening = Callable[[Db], Awaitable[object]]
"""Repeats the SDK's first statements, and raises if their result differs."""


class _Settings(NamedTuple):
    level: str
    is_unused: bool
    apply: str
    restore: str

    def early_lock(self, sql: str) -> str:
        """The statement to send before the snapshot.

        ACCESS EXCLUSIVE gives the transaction its id. If that precedes a serializable snapshot,
        PostgreSQL never sees the prepared transaction end, and fails later ones until it restarts.
        EXCLUSIVE keeps all writers out too, and the application's statement raises the mode.
        """
        parts = _LOCK_MODE.fullmatch(sql)
        if self.level != "serializable" or not parts or parts["weaker"]:
            return sql
        return f"{parts['tables']} IN EXCLUSIVE MODE {parts['nowait'] or ''}"


class TableLocks:
    """Follows the application's statements until its first query.

    `is_first` says that nothing was sent in the transaction before the opening.
    """

    def __init__(self, db: Db, opening: Opening, *, is_first: bool) -> None:
        self.db, self._opening, self._is_first = db, opening, is_first
        self._sent: list[str] = []
        self.has_queried = False

    def is_needed_for(self, sql: str) -> bool:
        """Whether `lock_first` must run before this string."""
        self.has_queried = self.has_queried or is_plain_work(sql)
        if self.has_queried:
            return False
        leading = _before_first_query(sql)
        self.has_queried = len(leading) < len(texts(sql)) or not sql
        return any(map(_LOCK.match, leading))

    def note_sent(self, sql: str) -> None:
        if not self.has_queried:
            self._sent += texts(sql)

    async def lock_first(self, sql: str, refuse: Callable[[str], Exception]) -> None:
        current = await self._settings()
        if current.level.startswith("read ") or not current.is_unused:
            return
        new = list(filter(_LOCK_OR_SET.match, _before_first_query(sql)))
        if not self._is_first or any(map(_PLACEHOLDER.search, self._sent + new)):
            raise refuse(_NOT_REPEATABLE)
        try:
            lock_error = await self._begin_again(current, new)
        except BaseException as error:
            refuse(f"the transaction could not begin with its lock: {type(error).__name__}")
            raise
        if lock_error:
            self.has_queried = False
            # As after the application's own `LOCK`, only a rollback to a savepoint lets it go on.
            with contextlib.suppress(Exception):
                await self.db.run([_FAIL_AS_THE_LOCK])
            raise lock_error

    async def _begin_again(self, current: _Settings, new: list[str]) -> Exception | None:
        """Leaves the transaction as it was, but for the new locks, or returns their error."""
        await self.db.run([_ROLL_BACK])
        original, lock_error = await self._settings(), None
        held = map(current.early_lock, filter(_LOCK.match, self._sent))
        start = [_ROLL_BACK, *texts(current.apply), *held]
        try:
            await self._run_together([*start, *map(current.early_lock, new)])
        except Exception as error:
            lock_error = error
            await self._run_together(start)
        await self.db.run([original.restore])
        await self._opening(self.db)
        # Some libraries set the search path where no hook sees it.
        await self.db.run([*self._sent, current.restore])
        return lock_error

    async def _run_together(self, statements: list[str]) -> None:
        """After a rollback by itself, psycopg may send `DEALLOCATE`, which takes the snapshot."""
        is_asyncpg = self.db.style == "numeric_dollar"
        await self.db.run(statements if is_asyncpg else [";".join(statements)])

    async def _settings(self) -> _Settings:
        return _Settings(*(await self.db.run([_SETTINGS])).rows[0])


def _before_first_query(sql: str) -> list[str]:
    return list(itertools.takewhile(_SNAPSHOT_FREE.match, texts(sql)))


def has_leading_lock(sql: str) -> bool:
    return any(map(_LOCK.match, _before_first_query(sql)))
