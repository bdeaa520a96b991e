"""Connections of Django. The block is an outermost `atomic`."""

from __future__ import annotations

from typing import Any

from django.db import DEFAULT_DB_ALIAS, connection, connections, transaction
from django.db.backends.base.base import BaseDatabaseWrapper

from .. import wire
from . import ENDED, Local, begin_statements, in_use


def find(db: Any) -> tuple[Local, bool] | None:
    if db is connection:
        db = DEFAULT_DB_ALIAS
    if isinstance(db, str):
        db = connections[db]
    return (_Django(db), False) if isinstance(db, BaseDatabaseWrapper) else None


class _Django:
    def __init__(self, db: Any) -> None:
        self.db = db
        self.database: str = "postgres" if db.vendor == "postgresql" else db.vendor
        self._session: wire.Session | None = None
        self._atomic: transaction.Atomic | None = None
        self._on_commit: list[Any] = []

    async def check(self) -> None:
        if self.db.in_atomic_block or not self.db.get_autocommit():
            raise in_use("leave `atomic` first; with ATOMIC_REQUESTS, use `non_atomic_requests`")

    async def begin(self, session: wire.Session | None) -> None:
        atomic = transaction.atomic(self.db.alias)
        atomic.__enter__()
        self._atomic, self._session = atomic, session
        await self.send(begin_statements(session))

    async def begin_reading(self, statements: list[str]) -> None:
        await self.begin(None)
        await self.send(statements)

    def end_reading(self) -> bool:
        # Once an `atomic` has ended early, Django refuses every query in it.
        return True

    async def send(self, statements: list[str]) -> None:
        with self.db.cursor() as cursor:
            for text in statements:
                cursor.execute(text)

    async def flush(self) -> None:
        # `atomic` would roll back without a word.
        if self.db.needs_rollback:
            raise RuntimeError(ENDED)

    async def prepare(self) -> None:
        assert self._session
        await self.send(self._session["prepare"])
        self._leave(None)

    async def commit(self) -> None:
        self._leave(None)

    async def settle(self) -> None:
        callbacks, self._on_commit = self._on_commit, []
        for _, callback, _ in callbacks:
            transaction.on_commit(callback, self.db.alias, robust=True)

    async def roll_back(self) -> None:
        self._leave(RuntimeError())

    def _leave(self, error: Exception | None) -> None:
        atomic, self._atomic = self._atomic, None
        if atomic is None:
            return
        # They wait for the outcome, which the end of `atomic` is not.
        self._on_commit, self.db.run_on_commit = self.db.run_on_commit, []
        try:
            if self._session and self._session["close"]:
                self.db.close()
        finally:
            atomic.__exit__(type(error) if error else None, error, None)
