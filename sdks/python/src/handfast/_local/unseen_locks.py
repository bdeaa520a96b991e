"""Refuses a `LOCK TABLE` that no hook has seen, and that has therefore come after the snapshot."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from .._db.connection import finish
from .table_locks import TableLocks, has_leading_lock
from .watch import Watch

# The locked tables, without those that this transaction has just created, altered or truncated.
_LOCKED = """SELECT relation::bigint FROM pg_locks JOIN pg_class ON pg_class.oid = relation
WHERE pid = pg_backend_pid() AND relkind IN ('r', 'p')
AND age(pg_class.xmin) NOT BETWEEN -10000000 AND 0
AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')"""
# PostgreSQL does not tell which tables others have written. The loop ends at the first id that is
# not given out yet.
_FAIL_IF_OTHERS_COMMITTED = """DO $$DECLARE seen txid_snapshot = txid_current_snapshot();
other bigint = txid_snapshot_xmax(seen);
is_missed boolean = EXISTS (SELECT FROM txid_snapshot_xip(seen) x
WHERE txid_status(x) = 'committed');
BEGIN BEGIN WHILE NOT is_missed LOOP is_missed = txid_status(other) = 'committed';
other = other + 1; END LOOP; EXCEPTION WHEN invalid_parameter_value THEN NULL; END;
IF is_missed THEN RAISE serialization_failure; END IF; END$$"""
_SERIALIZATION_FAILURE = "40001"
_CAN_RUN_STATEMENTS = 2  # libpq's PQTRANS_INTRANS
_TOO_LATE = (
    "a table was locked after the snapshot of this transaction, so the function may not see what "
    "others have committed: send `LOCK` first, with `execute` of a `db.cursor()` that has no "
    "`cursor_factory` of its own"
)


class UnseenLocks:
    """For psycopg2, whose connection cannot be made to show the statements of every cursor.

    It looks until the first query that the hooks see, which would take the snapshot anyway.
    """

    def __init__(self, locks: TableLocks, watch: Watch) -> None:
        self._locks, self._watch = locks, watch
        self._db = locks.db
        level = finish(self._db.run(["SHOW transaction_isolation"])).rows[0][0]
        self._has_one_snapshot = not level.startswith("read ")
        self._known = self._locked() if self._has_one_snapshot else set()

    @contextlib.contextmanager
    def around(self, sql: str) -> Iterator[None]:
        """For a statement that the hooks see."""
        if self._is_looking():
            self.check(begins_again=has_leading_lock(sql))
            self._watch.check()
        yield
        if self._is_looking():
            self._known = self._locked()

    def check(self, *, begins_again: bool = False) -> None:
        """Tells the watch of a refusal. A transaction that begins again would lose the lock."""
        is_locked = self._is_looking() and not self._locked() <= self._known
        if is_locked and (begins_again or self._have_others_committed()):
            self._watch.refuse(_TOO_LATE)

    def _is_looking(self) -> bool:
        return (
            self._has_one_snapshot
            and not self._locks.has_queried
            and self._db.connection.info.transaction_status == _CAN_RUN_STATEMENTS
        )

    def _locked(self) -> set[int]:
        with self._watch.paused():
            return {table for (table,) in finish(self._db.run([_LOCKED])).rows}

    def _have_others_committed(self) -> bool:
        try:
            with self._watch.paused():
                finish(self._db.run([_FAIL_IF_OTHERS_COMMITTED]))
        except Exception as error:
            if getattr(error, "pgcode", None) != _SERIALIZATION_FAILURE:
                raise
            return True
        return False
