"""psycopg 3, whose connections tasks and threads may share.

Without autocommit it begins a new transaction for a statement that comes after a rollback. The
connection's next user would commit that one, and the server cannot tell it from the caller's.
"""

from __future__ import annotations

import functools
from typing import Any

from .._db.connection import Db
from .insert import ENDED


class SameTransaction(Db):
    """Refuses a statement if the transaction that was open has ended before its turn."""

    def __init__(self, connection: Any) -> None:
        super().__init__(connection, "postgres")

    def _cursor(self) -> Any:
        from psycopg.rows import tuple_row

        # psycopg's pool sets this to None when it takes a connection back.
        if getattr(self.connection, "_pool", True) is None:
            raise RuntimeError(ENDED)
        kind = _checking_class(self.connection.cursor_factory)
        cursor = kind(self.connection, row_factory=tuple_row)
        cursor.was_open = bool(self.connection.info.transaction_status)
        return cursor


@functools.lru_cache(maxsize=16)
def _checking_class(base: Any) -> Any:
    class CheckingCursor(base):  # type: ignore[misc]
        was_open = False

        # psycopg calls this under the connection's lock, just before its `BEGIN`.
        def _start_query(self, *args: Any) -> Any:
            if self.was_open and not self.connection.info.transaction_status:
                raise RuntimeError(ENDED)
            return super()._start_query(*args)

    return CheckingCursor
