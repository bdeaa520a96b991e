"""Connections of psycopg 3.

The statements are plain SQL: after `tpc_prepare`, a connection would refuse all further work.
"""

from __future__ import annotations

import inspect
from typing import Any

import psycopg
from psycopg.pq import TransactionStatus

from .. import wire
from . import ENDED, Local, begin_statements, in_use


def find(db: Any) -> tuple[Local, bool] | None:
    if isinstance(db, (psycopg.Connection, psycopg.AsyncConnection)):
        return _Psycopg(db), isinstance(db, psycopg.AsyncConnection)
    return None


async def _done(result: Any) -> None:
    if inspect.isawaitable(result):
        await result


class _Psycopg:
    database = "postgres"

    def __init__(self, db: Any) -> None:
        self.db = db
        self._is_async = isinstance(db, psycopg.AsyncConnection)
        self._session: wire.Session | None = None
        self._block: Any = None

    async def check(self) -> None:
        if not self.db.closed and self.db.info.transaction_status != TransactionStatus.IDLE:
            raise in_use("commit or roll it back first")

    async def begin(self, session: wire.Session | None) -> None:
        # Inside such a block psycopg refuses `commit()`, and makes further blocks savepoints.
        block = self.db.transaction()
        await _done(block.__aenter__() if self._is_async else block.__enter__())
        self._block, self._session = block, session
        await self.send(begin_statements(session))

    async def begin_reading(self, statements: list[str]) -> None:
        await self.begin(None)
        await self.send(statements)

    def end_reading(self) -> bool:
        return bool(self.db.info.transaction_status != TransactionStatus.IDLE)

    async def send(self, statements: list[str]) -> None:
        for text in statements:
            await _done(self.db.execute(text, prepare=False))

    async def flush(self) -> None:
        if self.db.info.transaction_status == TransactionStatus.IDLE:
            raise RuntimeError(ENDED)

    async def prepare(self) -> None:
        assert self._session
        await self.send(self._session["prepare"])
        # Leaving the block sends `COMMIT`, for which the server logs a warning if nothing is open.
        await self.send(["BEGIN" if self.db.autocommit else "SELECT 1"])
        await self.commit()

    async def commit(self) -> None:
        await self._leave(None)

    async def settle(self) -> None:
        pass

    async def roll_back(self) -> None:
        try:
            await self._leave(psycopg.Rollback())
        finally:
            if self.db.info.transaction_status != TransactionStatus.IDLE:
                await _done(self.db.close())

    async def _leave(self, error: Exception | None) -> None:
        block, self._block = self._block, None
        if block is not None:
            leave = block.__aexit__ if self._is_async else block.__exit__
            await _done(leave(error and type(error), error, None))
