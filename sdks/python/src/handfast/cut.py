"""The block `with hf.snapshot(…) as cut`: one consistent cut, read in your own connections."""

from __future__ import annotations

import logging
import re
from collections.abc import Coroutine, Sequence
from typing import Any

from ._io import block
from ._link.node_calls import Link, escape, millis
from ._local.interface import Local, roll_back
from ._local.libraries import local_of
from .errors import HandfastError, Unknown
from .outcome import VOTES_MS
from .wire import Cut as Cut
from .wire import CutResource as CutResource

log = logging.getLogger("handfast")


class _Snapshot:
    def __init__(self, link: Link, resources: Sequence[str], keep: float) -> None:
        if isinstance(resources, str):
            raise TypeError("`resources` is a list of names")
        self._link = link
        self._request = {"resources": list(resources), "keep_ms": millis(keep)}
        self._cut: Cut | None = None
        self._locals: list[Local] = []
        self._unawaited = 0

    def name(self, resource: str) -> str:
        """The name of the snapshot at a database, as `pg_dump --snapshot` takes it."""
        if (name := self._at(resource).get("snapshot")) is None:
            raise ValueError(f"`{resource}` is no database: use `position`")
        return name

    def position(self, resource: str = "events") -> int:
        """The position of the last event in the cut; 0 if there is none."""
        if (position := self._at(resource).get("position")) is None:
            raise ValueError(f"`{resource}` is no event store: use `join`")
        return position

    def _at(self, resource: str) -> CutResource:
        if self._cut is None:
            raise RuntimeError("the cut is not taken: use it inside its `with` block")
        if resource not in self._cut["resources"]:
            raise ValueError(f"`{resource}` is not in the cut: name it in `snapshot`")
        return self._cut["resources"][resource]

    async def _enter(self) -> None:
        if self._cut is not None:
            raise RuntimeError("this block runs already: ask the client for a new one")
        options = {"node_wait_seconds": VOTES_MS / 1000, "reads": True}
        self._cut = await self._link.json("POST", "/v1/cuts", self._request, **options)

    async def _join(self, resource: str, db: Any, is_async: bool) -> None:
        self.name(resource)
        local = local_of(db, is_async)
        if local.database != "postgres":
            raise ValueError(f"the connection is {local.database}: join one to `{resource}`")
        await local.check()
        # The libraries send their own `BEGIN`.
        begin = [re.sub("^BEGIN ", "SET TRANSACTION ", one) for one in self._at(resource)["begin"]]
        try:
            await local.begin_reading(begin)
        except BaseException:
            await roll_back(local)
            raise
        self._locals.append(local)

    async def _exit(self, error: BaseException | None) -> None:
        cut, self._cut = self._cut, None
        joined, self._locals = self._locals, []
        try:
            stayed = [local.end_reading() for local in joined]
            for local in joined:
                await roll_back(local)
        finally:
            if cut is not None:
                await self._release(cut["id"])
        unawaited, self._unawaited = self._unawaited, 0
        if error is None and unawaited:
            raise RuntimeError("`join` was not awaited, so the reads were not of the cut: await it")
        if error is None and not all(stayed):
            raise RuntimeError(
                "a transaction ended inside the block, so later reads were not of the cut: "
                "close the session only after the block, and leave commit and rollback to it"
            )

    async def _release(self, id: str) -> None:
        try:
            await self._link.json("DELETE", f"/v1/cuts/{escape(id)}", patience=0)
        except (HandfastError, Unknown) as error:
            log.warning("the cut `%s` is left to expire: %s", id, error)


class Snapshot(_Snapshot):
    """A cut. When the block ends, so do the transactions that have joined it."""

    def join[D](self, resource: str, db: D) -> D:
        """Makes a session or connection read the cut until the block ends, and returns `db`.

        `db` is connected to the database of `resource`, and is not in a transaction yet.
        """
        block(self._join(resource, db, is_async=False))
        return db

    def __enter__(self) -> Snapshot:
        block(self._enter())
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        block(self._exit(error))


class AsyncSnapshot(_Snapshot):
    """A `Snapshot` for asyncio."""

    def join[D](self, resource: str, db: D) -> Coroutine[Any, Any, D]:
        """As `Snapshot.join`. The block raises if it is not awaited."""

        async def awaited() -> D:
            self._unawaited -= 1
            await self._join(resource, db, is_async=True)
            return db

        self._unawaited += 1
        return awaited()

    async def __aenter__(self) -> AsyncSnapshot:
        await self._enter()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._link.io.shielded(self._exit(error))
