"""The lease in a barrier's row, which keeps the attempts of an external step apart.

While `ended` is null, `ended_answer` holds `running TOKEN COUNT`, and the holder raises the count.
A lock would end with its connection, although the function goes on. No clocks are compared.
"""

from __future__ import annotations

import asyncio
import contextvars
import logging
import secrets
import threading
import time
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Any

from .._call import Call
from .._db.connection import adapt, finish, is_async_source, release
from .._db.driver_errors import is_conflict
from .._io import Backoff
from ..barrier import _claim, _Row, _write
from .spare_connections import lease_transaction

_log = logging.getLogger("handfast")

_RENEW_SECONDS = 1.0
_READ_SECONDS = 0.25
# Reads are counted, not seconds: a pause of the reader is no evidence against the holder.
_READS_UNTIL_DEAD = 24
_RETRY_SECONDS = 5.0
# A loop holds its tasks only weakly.
_tasks: set[asyncio.Task[Any]] = set()


class InProgress(Exception):
    """Another attempt holds the lease, and is alive."""


def spawn[T](flow: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    task = asyncio.create_task(flow)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task


def lease_in(row: _Row) -> bytes | None:
    return (row.ended_answer or None) if row.ended is None else None


class RowLease:
    """One attempt's use of the row, each time in a short transaction inside a new `scope`."""

    def __init__(
        self, call: Call, source: Any, scope: Callable[[], AbstractContextManager[object]]
    ) -> None:
        self._call, self._scope = call, scope
        # The current session of a scoped session belongs to the function.
        self._source = getattr(source, "session_factory", source)
        self._is_async = is_async_source(source)
        self._prefix, self._count = f"running {secrets.token_hex(16)} ".encode(), 0
        self._stop_renewing: Callable[[], object] | None = None

    def is_held(self, row: _Row) -> bool:
        return (lease_in(row) or b"").startswith(self._prefix)

    def remove(self, row: _Row) -> None:
        if self.is_held(row):
            row.ended_answer = None

    async def acquire(
        self,
        is_needed: Callable[[_Row], bool],
        on_take: Callable[[_Row], None],
        *,
        waits: bool = False,
    ) -> _Row:
        """Returns the row once this attempt holds its lease, or does not need it.

        If the holder is alive, this raises `InProgress`, unless it `waits`.
        """
        watched: bytes | None = None
        reads = 0

        def take(row: _Row) -> _Row:
            is_dead = lease_in(row) == watched and reads >= _READS_UNTIL_DEAD
            if is_needed(row) and (lease_in(row) is None or is_dead):
                on_take(row)
                row.ended, row.ended_answer = None, self._next_text()
            return row

        while True:
            row = await self.update(take, must_succeed=waits)
            if self.is_held(row):
                self._start_renewing()
                return row
            if not is_needed(row):
                return row
            if watched is not None and lease_in(row) != watched:
                if not waits:
                    raise InProgress
                reads = 0
            watched, reads = lease_in(row), reads + 1
            await self.sleep(_READ_SECONDS)

    async def update[T](self, change: Callable[[_Row], T], *, must_succeed: bool = True) -> T:
        """Retries after a conflict, or after any error if it `must_succeed`."""
        backoff = Backoff(0.02, 0.5, _RETRY_SECONDS)
        while True:
            try:
                return await self._update_once(change)
            except Exception as error:
                if not (backoff.left() and (must_succeed or is_conflict(error))):
                    raise
            await self.sleep(backoff.pause())

    async def _update_once[T](self, change: Callable[[_Row], T]) -> T:
        try:
            with self._scope():
                async with lease_transaction(self._source) as connection:
                    db = adapt(connection)
                    row = await _claim(self._call, db)
                    before = replace(row)
                    result = change(row)
                    if row != before:
                        await _write(self._call, db, row)
        except Exception:
            release(self._source)
            raise
        return result

    async def sleep(self, seconds: float) -> None:
        if self._is_async:
            await asyncio.sleep(seconds)
        else:
            time.sleep(seconds)  # noqa: ASYNC251

    def close(self) -> None:
        """Ends the renewals. One that is under way does not bring a removed lease back."""
        if self._stop_renewing:
            self._stop_renewing()

    def _next_text(self) -> bytes:
        self._count += 1
        return self._prefix + b"%d" % self._count

    def _start_renewing(self) -> None:
        if self._stop_renewing:
            return
        if self._is_async:
            stopped: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._stop_renewing = stopped.cancel
            spawn(self._renew_in_task(stopped))
        else:
            event = threading.Event()
            self._stop_renewing = event.set
            run, arguments = contextvars.copy_context().run, [self._renew_in_thread, event]
            threading.Thread(target=run, args=arguments, name="handfast", daemon=True).start()

    async def _renew_in_task(self, stopped: asyncio.Future[None]) -> None:
        while not (await asyncio.wait([stopped], timeout=_RENEW_SECONDS))[0]:
            await self._renew()

    def _renew_in_thread(self, stopped: threading.Event) -> None:
        while not stopped.wait(_RENEW_SECONDS):
            finish(self._renew())
            release(self._source)

    async def _renew(self) -> None:
        def raise_count(row: _Row) -> None:
            if self.is_held(row):
                row.ended_answer = self._next_text()

        try:
            await self._update_once(raise_count)
        except Exception as error:
            call = self._call
            _log.warning("the lease of %s/%s was not renewed: %r", call.gid, call.branch, error)
