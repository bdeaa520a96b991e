"""Read models: tables in your database that are computed from events, with each event once."""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

from ._db import Db, adapt, blocking, is_async_source, resolved, transaction_async
from ._io import Backoff, block
from ._link import Link, present
from ._sql import PROJECTION
from .errors import BadRequest, Forbidden
from .events import PAGE, Event, Filter, checked, last_position, read_page

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from .client import AsyncHandfast, Handfast
    from .groups import Stop

__all__ = ["AsyncReadModel", "Mismatch", "ReadModel"]

_log = logging.getLogger("handfast")
# How often progress is reported, and how long events are waited for.
_TICK = 1.0
_VERSION = 1


class Mismatch(Exception):
    """The stored position does not belong to this read model or this node."""


class ReadModel:
    """Applies events in the same local transaction in which it stores their position.

    Any number of processes may run the same one: each event is applied by one of them.
    """

    def __init__(
        self,
        hf: Handfast,
        name: str,
        database: Any,
        apply: Callable[[Event, Any], object],
        **which: Unpack[Filter],
    ) -> None:
        """`database` is as for `Steps`. `apply(event, db)` must neither commit nor roll back."""
        if is_async_source(database):
            raise TypeError("`database` needs asyncio: use AsyncReadModel")
        self._flow = _Projector(hf._link, name, database, blocking(apply), which)

    def catch_up(self) -> int:
        """Applies the events that are there now, and returns its position. Errors pass."""
        return block(self._flow.catch_up())

    def run(self, stop: Stop | None = None) -> None:
        """Applies events as they come. After an error it tries again, and skips no event."""
        block(self._flow.run(stop))


class AsyncReadModel:
    """As `ReadModel`, for asyncio."""

    def __init__(
        self,
        hf: AsyncHandfast,
        name: str,
        database: Any,
        apply: Callable[[Event, Any], Awaitable[object]],
        **which: Unpack[Filter],
    ) -> None:
        self._flow = _Projector(hf._link, name, database, apply, which)

    async def catch_up(self) -> int:
        """As `ReadModel.catch_up`."""
        return await self._flow.catch_up()

    async def run(self, stop: Stop | None = None) -> None:
        """As `ReadModel.run`."""
        await self._flow.run(stop)


class _Projector:
    def __init__(
        self, link: Link, name: str, source: Any, apply: Callable[..., object], which: Filter
    ) -> None:
        # The name becomes part of statements.
        if not re.fullmatch(r"[a-z][a-z0-9_]{0,47}", name):
            raise ValueError("`name` must be up to 48 of a-z, 0-9 and _, and begin with a letter")
        self._link, self._name, self._source, self._apply = link, name, source, apply
        self._which = checked(which)
        self._position = 0
        self._limit = PAGE
        self._reported = float("-inf")

    async def catch_up(self) -> int:
        last = await self._open()
        while self._position < last:
            await self._step(wait=0)
        await self._report(None)
        return self._position

    async def run(self, stop: Stop | None) -> None:
        backoff, is_open = Backoff(0.02, 5), False
        while stop is None or not stop.is_set():
            try:
                if not is_open:
                    await self._open()
                    is_open = True
                await self._step(wait=_TICK)
            except (Mismatch, BadRequest, Forbidden):
                raise
            except Exception as error:
                _log.exception("the read model `%s` tries again", self._name)
                await self._report(repr(error)[:1000])
                await backoff.wait(self._link.io)
                is_open = False
            else:
                backoff.reset()
                if time.monotonic() >= self._reported + _TICK:
                    await self._report(None)

    async def _open(self) -> int:
        """Reads the stored position, and returns that of the node's last event."""
        async with transaction_async(self._source) as connection:
            db = adapt(connection)
            # MySQL's lock would stay with a pooled connection; there, the key stops a second row.
            if db.dialect != "mysql":
                await self._sql(db, "alone")
            await self._sql(db, "schema")
            await self._lock_sqlite(db)
            rows = [row for row in await self._sql(db, "all") if row[0] == self._name]
            if not rows:
                await self._sql(db, "insert")
            elif any(row[1] != _VERSION or row[4] for row in rows):
                raise Mismatch(f"`{self._name}` is a projection with versions: use another name")
        self._position = int(rows[0][2]) if rows else 0
        last = await last_position(self._link)
        # To wait until the store has come so far would skip its first events.
        if self._position > last:
            raise Mismatch(
                f"`{self._name}` is at position {self._position}, and the node never had so many "
                "events: its tables are from another event store. Build them anew"
            )
        return last

    async def _step(self, wait: float) -> None:
        """Applies a page, unless another process has done so."""
        after = self._position
        events, following = await read_page(
            self._link, after, self._which, limit=self._limit, wait=wait
        )
        if following <= after:
            return
        # If this fails, single steps find the event, and apply all before it.
        limit, self._limit = self._limit, 1
        async with transaction_async(self._source) as connection:
            db = adapt(connection)
            await self._lock_sqlite(db)
            rows = await self._sql(db, "lock")
            await db.require_transaction()
            if not rows or rows[0][3] == "replaced":
                raise Mismatch(f"the row of `{self._name}` in `handfast_projection` is gone")
            position = int(rows[0][2])
            if position == after:
                with db.refusing("commit", "rollback"):
                    for event in events:
                        await resolved(self._apply(event, connection))
                position = following
                await self._sql(db, "write", position)
        self._position, self._limit = position, min(limit * 2, PAGE)

    async def _lock_sqlite(self, db: Db) -> None:
        # SQLite locks no rows. This update matches none, and takes the lock of the database.
        if db.dialect == "sqlite":
            await self._sql(db, "replace")

    async def _sql(self, db: Db, name: str, position: int = 0) -> list[tuple[Any, ...]]:
        words = {"name": self._name, "version": _VERSION, "state": "live", "tables": ""}
        statements = PROJECTION[db.dialect][name]
        return (await db.run([text.format(position=position, **words) for text in statements])).rows

    async def _report(self, error: str | None) -> None:
        """For `handfast projection ls`. It does not matter if this fails."""
        self._reported = time.monotonic()
        progress = present(version=_VERSION, position=self._position, live=True, error=error)
        await self._link.call("PUT", f"/v1/projections/{self._name}", progress, patience=0)
