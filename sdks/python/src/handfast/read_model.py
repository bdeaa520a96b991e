"""Read models: tables in your database that are computed from events, with each event once."""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any, Unpack

from ._db.connection import Db, blocking, handled, is_async_source
from ._events.read_model_versions import Mismatch, Replaced, Row, Versions
from ._io import Backoff, block
from ._link.node_calls import Link, present
from ._local.guards import guarded_handler, install_hooks, one_transaction
from .errors import BadRequest, Forbidden, NotFound, Unreachable
from .events import PAGE, Event, Filter, checked, last_position, read_page

if TYPE_CHECKING:
    from .client import AsyncHandfast, Handfast
    from .groups import Stop

__all__ = ["AsyncReadModel", "Mismatch", "ReadModel", "Replaced"]

_log = logging.getLogger("handfast")
# How often progress is reported, and how long events are waited for.
_TICK = 1.0
_REBUILD_WITHOUT_VERSIONS = "Empty its tables and delete its row in `handfast_projection`"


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
        *,
        version: int = 1,
        tables: Sequence[str] = (),
        create: Callable[[Any], object] | None = None,
        **which: Unpack[Filter],
    ) -> None:
        """`database` is as for `Steps`. `apply(event, db)` must neither commit nor roll back.

        To rebuild it by raising `version`, name its `tables`. `create(db)` makes each of them as
        `paid__v2`, and readers get a view `paid` when this version has caught up.
        """
        if is_async_source(database):
            raise TypeError("`database` needs asyncio: use AsyncReadModel")
        install_hooks()
        versions, create = Versions(database, name, version, tables), create and blocking(create)
        self._flow = _Projector(hf._link, versions, blocking(apply), create, which)

    def catch_up(self) -> int:
        """Applies the events that are there now, and returns its position. Errors pass."""
        return block(self._flow.catch_up())

    def run(self, stop: Stop | None = None) -> None:
        """Applies events as they come. After an error it tries again, and skips no event.

        It returns when a later version has taken over.
        """
        block(self._flow.run(stop))


class AsyncReadModel:
    """As `ReadModel`, for asyncio."""

    def __init__(
        self,
        hf: AsyncHandfast,
        name: str,
        database: Any,
        apply: Callable[[Event, Any], Awaitable[object]],
        *,
        version: int = 1,
        tables: Sequence[str] = (),
        create: Callable[[Any], Awaitable[object]] | None = None,
        **which: Unpack[Filter],
    ) -> None:
        install_hooks()
        versions = Versions(database, name, version, tables)
        self._flow = _Projector(hf._link, versions, apply, create, which)

    async def catch_up(self) -> int:
        """As `ReadModel.catch_up`."""
        return await self._flow.catch_up()

    async def run(self, stop: Stop | None = None) -> None:
        """As `ReadModel.run`."""
        await self._flow.run(stop)


class _Projector:
    def __init__(
        self,
        link: Link,
        versions: Versions,
        apply: Callable[..., object],
        create: Callable[[Any], object] | None,
        which: Filter,
    ) -> None:
        if bool(versions.tables) != bool(create):
            raise TypeError("`tables` and `create` go together")
        self._link, self._versions, self._apply, self._create = link, versions, apply, create
        self._which = checked(which)
        self._row = Row(versions.name, versions.version, 0, "building", versions.tables)
        self._last = 0
        self._limit = PAGE
        self._reported = float("-inf")

    async def catch_up(self) -> int:
        await self._open()
        last = self._last
        while self._row.position < last or self._row.state != "live":
            await self._advance(wait=0)
            if time.monotonic() >= self._reported + _TICK:
                await self._report(None)
        await self._report(None)
        return self._row.position

    async def run(self, stop: Stop | None) -> None:
        backoff, is_open = Backoff(0.02, 5), False
        is_node_away = False
        while stop is None or not stop.is_set():
            try:
                if not is_open:
                    await self._open()
                    is_open = True
                await self._advance(wait=_TICK)
            except Replaced as replaced:
                _log.info("%s", replaced)
                return
            except Mismatch as error:
                await self._report(str(error))
                raise
            except BadRequest, Forbidden:
                raise
            except Exception as error:
                if not isinstance(error, Unreachable):
                    _log.exception("the read model `%s` tries again", self._row.name)
                elif not is_node_away:
                    _log.warning(
                        "the read model `%s` waits for the node: %s", self._row.name, error
                    )
                is_node_away = isinstance(error, Unreachable)
                await self._report(repr(error)[:1000])
                await backoff.wait(self._link.io)
                is_open = False
            else:
                is_node_away = False
                backoff.reset()
                if time.monotonic() >= self._reported + _TICK:
                    await self._report(None)

    async def _open(self) -> None:
        self._row = await self._versions.open(self._create)
        self._last = await last_position(self._link)
        # To wait until the store has come so far would skip its first events.
        if self._row.position > self._last:
            raise Mismatch(
                f"`{self._row.name}` is at position {self._row.position}, and the node never had "
                "so many events: its tables are from another event store. Build them anew"
            )

    async def _advance(self, wait: float) -> None:
        if self._row.state == "swapping":
            self._row = await self._versions.swap()
        elif self._row.state == "live":
            await self._step(wait)
        elif self._row.position < self._last:
            await self._step(wait=0)
        else:
            self._last = await last_position(self._link)
            if self._last <= self._row.position + PAGE:
                await self._take_over()

    async def _step(self, wait: float) -> None:
        """Applies a page, unless another process has done so."""
        after = self._row.position
        events, following = await self._read(after, self._limit, wait)
        if following <= after:
            return
        # If this fails, single steps find the event, and apply all before it.
        limit, self._limit = self._limit, 1
        async with self._versions.locked() as (connection, db, row):
            if row.position == after:
                await self._apply_all(events, connection, db)
                row = row._replace(position=following)
                await self._versions.write(db, row)
        self._row, self._limit = row, min(limit * 2, PAGE)

    async def _take_over(self) -> None:
        """Ends the earlier versions, and gets as far as they are: readers never go back."""
        async with self._versions.locked() as (connection, db, row):
            if row.state == "building":
                until, position = await self._versions.replace_earlier(db), row.position
                while position < until:
                    events, following = await self._read(position, PAGE, wait=0)
                    # The earlier version may be from before the event store was restored.
                    if following <= position:
                        break
                    await self._apply_all(events, connection, db)
                    position = following
                row = row._replace(position=position, state="swapping")
                await self._versions.write(db, row)
        self._row = row

    async def _read(self, after: int, limit: int, wait: float) -> tuple[list[Event], int]:
        try:
            return await read_page(self._link, after, self._which, limit=limit, wait=wait)
        except NotFound as error:
            if error.code != "no_such_position":
                raise
            cure = "Raise `version`" if self._row.tables else _REBUILD_WITHOUT_VERSIONS
            message = f"`{self._row.name}`: {error.detail}. {cure} to build it anew"
            raise Mismatch(message) from error

    async def _apply_all(self, events: list[Event], connection: Any, db: Db) -> None:
        if not events:
            return
        async with one_transaction(db), guarded_handler(db):
            for event in events:
                await handled(self._apply(event, connection))

    async def _report(self, error: str | None) -> None:
        """For `handfast projection ls`. It does not matter if this fails."""
        self._reported, row = time.monotonic(), self._row
        is_live = row.state == "live" or not row.tables
        progress = present(version=row.version, position=row.position, live=is_live, error=error)
        await self._link.call("PUT", f"/v1/projections/{row.name}", progress, patience=0)
