"""State from events: load a stream, decide on a command, and append the new events."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any

from ._events.streams import AsOf, Codec, Decider, Executed, Loaded, Snapshots, Streams
from ._io import block
from .client import AsyncHandfast, Handfast
from .errors import IdTaken, Unreadable
from .events import Event, NewEvent

__all__ = [
    "AsyncRepository",
    "Executed",
    "IdTaken",
    "Loaded",
    "Repository",
    "Snapshots",
    "Unreadable",
]


class _Repository[S: Decider]:
    def __init__(
        self,
        hf: Handfast | AsyncHandfast,
        state: type[S],
        events: Sequence[type] = (),
        *,
        snapshots: Snapshots | None = None,
        schemas: Mapping[str, int] | None = None,
        write: Callable[[str, Any], NewEvent] | None = None,
        read: Callable[[Event], Any] | None = None,
    ) -> None:
        """`state()` is the state without events, and has `decide(command)` and `evolve(event)`.

        `events` are dataclasses or pydantic models: the name is the event's type, and the fields
        are its data. `write(stream, event)` and `read(stored)` replace that, for tags or personal
        data; `read` skips an event with `None`. `schemas` has the schema versions of this code.
        """
        if isinstance(self, Repository) != isinstance(hf, Handfast):
            raise TypeError("use Repository with Handfast, and AsyncRepository with AsyncHandfast")
        codec = Codec(events, schemas or {}, write, read)
        self._streams = Streams(hf._link, state, codec, snapshots)


class Repository[S: Decider](_Repository[S]):
    """The streams of a decider."""

    def load(
        self,
        stream: str,
        *,
        version: int | None = None,
        position: int | None = None,
        at: datetime | None = None,
    ) -> Loaded[S]:
        """The present state, or that as of a version, a position, or a time by the node's clock."""
        return block(self._streams.load(stream, AsOf.of(version, position, at)))

    def execute(self, id: str, stream: str, command: Any) -> Executed[S]:
        """Decides and appends, once for each `id`, and decides again if others were faster.

        An exception of `decide` passes. After `Unknown`, execute it again with the same id.
        """
        return self.execute_all(id, [(stream, command)])

    def execute_all(self, id: str, commands: Sequence[tuple[str, Any]]) -> Executed[S]:
        """As `execute`, for pairs of stream and command. All of them happen, or none."""
        return block(self._streams.execute(id, commands))

    def snapshot(self, stream: str) -> None:
        """Takes a snapshot now, if the stream has events."""
        block(self._streams.snapshot(stream))

    def discard_snapshot(self, stream: str) -> None:
        """Throws a snapshot away, which is always safe."""
        block(self._streams.discard_snapshot(stream))


class AsyncRepository[S: Decider](_Repository[S]):
    """As `Repository`, for asyncio. `decide` and `evolve` stay plain functions."""

    async def load(
        self,
        stream: str,
        *,
        version: int | None = None,
        position: int | None = None,
        at: datetime | None = None,
    ) -> Loaded[S]:
        """As `Repository.load`."""
        return await self._streams.load(stream, AsOf.of(version, position, at))

    async def execute(self, id: str, stream: str, command: Any) -> Executed[S]:
        """As `Repository.execute`."""
        return await self.execute_all(id, [(stream, command)])

    async def execute_all(self, id: str, commands: Sequence[tuple[str, Any]]) -> Executed[S]:
        """As `Repository.execute_all`."""
        return await self._streams.execute(id, commands)

    async def snapshot(self, stream: str) -> None:
        """As `Repository.snapshot`."""
        await self._streams.snapshot(stream)

    async def discard_snapshot(self, stream: str) -> None:
        """As `Repository.discard_snapshot`."""
        await self._streams.discard_snapshot(stream)
