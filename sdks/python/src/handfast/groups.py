"""Consumer groups share events among workers. Each event is handled at least once."""

from __future__ import annotations

import logging
import os
import socket
import time
import uuid
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import Literal, Protocol, TypedDict, Unpack

from . import wire
from ._db import django_connections
from ._db.connection import blocking, handled
from ._io import Backoff, block
from ._link import start_up
from ._link.client_bases import AsyncClient, BlockingClient
from ._link.lease_renewal import Renewal, may_pass
from ._link.node_calls import Link, escape, millis, present
from .errors import HandfastError, ProblemError, Unknown
from .events import Event

__all__ = ["AsyncGroup", "Group", "Settings", "Stop", "WorkerOptions"]

_log = logging.getLogger("handfast")
# How long one request waits for events, and so how soon an idle worker stops.
_WAIT = 1.0


class Stop(Protocol):
    """An event of `threading` or `asyncio`."""

    def is_set(self) -> bool: ...


class Settings(TypedDict, total=False):
    """The settings of a group, as in the API. `start` is its `from`."""

    prefix: str
    types: Sequence[str]
    tags: Sequence[str]
    key: Literal["stream"] | Mapping[str, str]
    start: Literal["start", "end"] | int
    retry: Mapping[str, int | str]
    stop_loops: bool


class WorkerOptions(TypedDict, total=False):
    """How a worker runs."""

    stop: Stop
    """When it is set, the worker finishes the events that it has begun, and returns the others."""
    worker: str
    """A name for people. Default: host and process."""
    batch: int
    """Most events that it takes at once. Default 100."""
    parallel: int
    """Most keys that it handles at the same time, in threads or tasks. Default 1."""
    lease: float
    """After how many seconds others get its events if it is gone. Default 30."""
    upcast: str


class _StoppedWaiting(Exception):
    """The worker stops while a handler waits. The event goes back without using an attempt."""


class Group:
    """A consumer group, which need not exist yet: `hf.group(name)`."""

    def __init__(self, hf: BlockingClient, name: str) -> None:
        self._link, self._path = hf._link, f"/v1/groups/{escape(name)}"

    def create(self, **settings: Unpack[Settings]) -> None:
        """Creates the group. This is safe to repeat, but settings cannot be changed.

        With `start_without_node`, it returns although the node is down. The group is then created
        in the background, and `run` raises the node's refusal.
        """
        block(_create(self._link, self._path, settings))

    def run(self, handler: Callable[[Event], object], **options: Unpack[WorkerOptions]) -> None:
        """Handles events until `stop` is set. It keeps trying while the node is down.

        Events with the same key are handled in order. If the handler raises, the event is tried
        again as the group's settings say.
        """
        handle = django_connections.closing_broken()(blocking(handler))
        block(_Worker(self._link, self._path, handle, **options).run())


class AsyncGroup:
    """As `Group`, for asyncio."""

    def __init__(self, hf: AsyncClient, name: str) -> None:
        self._link, self._path = hf._link, f"/v1/groups/{escape(name)}"

    async def create(self, **settings: Unpack[Settings]) -> None:
        """As `Group.create`."""
        await _create(self._link, self._path, settings)

    async def run(
        self, handler: Callable[[Event], Awaitable[object]], **options: Unpack[WorkerOptions]
    ) -> None:
        """As `Group.run`."""

        async def handle(event: Event) -> None:
            async with django_connections.closing_broken_async():
                await handled(handler(event))

        await _Worker(self._link, self._path, handle, **options).run()


async def _create(link: Link, path: str, settings: Settings) -> None:
    body = {"from" if name == "start" else name: value for name, value in settings.items()}
    await start_up.now_or_later(link, _creation_of(path), lambda way: way.json("PUT", path, body))


def _creation_of(path: str) -> str:
    return f"the creation of {_group_at(path)}"


def _group_at(path: str) -> str:
    return f"the group `{path.rpartition('/')[2]}`"


class _Worker:
    def __init__(
        self,
        link: Link,
        path: str,
        handler: Callable[[Event], object],
        *,
        stop: Stop | None = None,
        worker: str | None = None,
        batch: int = 100,
        parallel: int = 1,
        lease: float = 30,
        upcast: str | None = None,
    ) -> None:
        self._link, self._path, self._handler, self._stop = link, path, handler, stop
        self._parallel = parallel
        # The lease is counted from the request, so the wait must leave most of it.
        self._wait = min(_WAIT, lease / 4)
        self._take = present(
            worker=worker or f"{socket.gethostname()}/{os.getpid()}",
            limit=batch,
            lease_ms=millis(lease),
            wait_ms=millis(self._wait),
            upcast=upcast,
        )

    def _is_ending(self) -> bool:
        return self._stop is not None and self._stop.is_set()

    async def run(self) -> None:
        creation = self._link.deferred.get(_creation_of(self._path))
        backoff, request = Backoff(0.05, 1), uuid.uuid4().hex
        path, is_node_away = f"{self._path}:take", False
        while not self._is_ending():
            take = {**self._take, "request": request}
            try:
                if creation:
                    # Its thread may be slower than this one, or be left behind by a fork.
                    await creation.work(self._link)
                    creation = None
                sent = time.monotonic()
                taken: wire.TakenEvents = await self._link.json(
                    "POST", path, take, node_wait_seconds=self._wait, may_fail_fast=False
                )
            except (HandfastError, Unknown) as error:
                if not may_pass(error):
                    raise
                if not is_node_away:
                    _log.warning("%s waits for the node: %s", _group_at(self._path), error)
                is_node_away = True
                # The same request gets the events whose answer was lost.
                await backoff.wait(self._link.io)
                continue
            is_node_away = False
            backoff.reset()
            request = uuid.uuid4().hex
            if taken.get("events"):
                await self._handle(taken, sent)

    async def _handle(self, taken: wire.TakenEvents, sent: float) -> None:
        io, lease = self._link.io, taken["lease"]
        by_key: dict[str, list[Event]] = {}
        for each in taken["events"]:
            by_key.setdefault(each["key"], []).append(Event.of(each["event"]))
        keys, left = deque(by_key.values()), set(map(id, by_key.values()))
        renew: wire.RenewEvents = {"lease": lease}
        renewal = Renewal(self._link, f"{self._path}:renew", renew, taken["lease_ms"], sent)

        async def lane() -> None:
            with suppress(IndexError):
                while await self._handle_key(events := keys.popleft(), lease, renewal):
                    left.discard(id(events))

        jobs = [io.spawn(lane()) for _ in range(min(self._parallel, len(keys)) - 1)]
        try:
            await lane()
            for job in jobs:
                while not await io.ended(job, 60):
                    pass
                job.result()
        finally:
            renewal.stop()
            renewal.is_refused = True
            for job in jobs:
                job.cancel()
        if left:
            # If this fails, others get the events when the lease is over.
            release: wire.EventsDone = {"lease": lease, "positions": [], "release": True}
            await self._link.call("POST", f"{self._path}:done", release, patience=0)

    async def _handle_key(self, events: list[Event], lease: str, renewal: Renewal) -> bool:
        """Returns false if it has left events because the worker or the lease ends."""
        for event in events:
            if self._is_ending() or not renewal.is_held:
                return False
            try:
                await handled(self._handler(event))
            except _StoppedWaiting:
                return False
            except Exception as error:
                _log.exception("the handler of the event at position %d failed", event.position)
                failed: wire.EventFailed = {
                    "lease": lease,
                    "position": event.position,
                    "reason": repr(error)[:1000],
                }
                # The node gives the key's next events to a worker after this one.
                await self._tell("failed", failed, renewal)
                break
            done: wire.EventsDone = {"lease": lease, "positions": [event.position]}
            await self._tell("done", done, renewal)
        return True

    async def _tell(
        self, verb: str, body: wire.EventsDone | wire.EventFailed, renewal: Renewal
    ) -> None:
        backoff = Backoff(0.05, 1)
        while True:
            try:
                await self._link.json("POST", f"{self._path}:{verb}", body, may_fail_fast=False)
                return
            except (HandfastError, Unknown) as error:
                if isinstance(error, ProblemError) and error.code == "events_lease_lost":
                    renewal.is_refused = True
                    return
                if not may_pass(error):
                    raise
                if self._is_ending() and not renewal.is_held:
                    return
            await backoff.wait(self._link.io)
