"""A block of the test mode, as a savepoint in the open transaction of SQLAlchemy."""

from __future__ import annotations

import logging
from functools import partial
from typing import Any

from sqlalchemy import Connection
from sqlalchemy.orm import Session

from .._db.connection import _in_transaction
from .._db.session_events import replaced
from .late_join import has_explicit_transaction, require_only_reads
from .session_hooks import ignore, run_logged
from .sqlalchemy import _SqlAlchemy

_INSIDE_BEGIN = (
    "a block joins inside a session's `begin()` or savepoint, which fails in production unless it "
    "is a test's: let the block begin the transaction"
)


class InSavepoint(_SqlAlchemy):
    def __init__(self, db: Any) -> None:
        target = getattr(db, "sync_session", None) or getattr(db, "sync_connection", db)
        super().__init__(db, target)
        self._outer_savepoint = target.get_nested_transaction()
        self._commits_session = isinstance(target, Session) and not has_explicit_transaction(target)

    async def check(self, *, may_adopt: bool = False) -> None:
        """A transaction that a session has begun by itself counts as the application's."""
        target = self._target
        if not isinstance(target, Session) or not target.in_transaction():
            return
        if has_explicit_transaction(target):
            logging.getLogger("handfast").warning(_INSIDE_BEGIN)
        else:
            await self._run(partial(require_only_reads, target, may_adopt, in_test=True))

    def _begin_in_library(self) -> None:
        target = self._target
        connection = target.connection() if isinstance(target, Session) else target
        driver = connection.connection.driver_connection
        if self.database == "sqlite" and not _in_transaction(driver):
            # sqlite3 begins only at a write, and the release of an outermost savepoint commits.
            connection.exec_driver_sql("BEGIN")
        self._savepoint = target.begin_nested()

    async def commit(self) -> None:
        self._drop_guards()
        await self._run(self._release_savepoint)

    def _release_savepoint(self) -> None:
        target = self._target
        if isinstance(target, Connection):
            self._savepoint.commit()
            return
        with replaced(target.dispatch, before_commit=ignore, after_commit=ignore):
            self._savepoint.commit()
        if self._commits_session:
            # Otherwise closing the session at the end of a request would discard the work.
            self._commit(target)
        else:
            run_logged(target.dispatch.after_commit, target)

    def _roll_back(self) -> None:
        while (
            inner := self._target.get_nested_transaction()
        ) and inner is not self._outer_savepoint:
            inner.rollback()
