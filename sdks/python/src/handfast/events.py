"""The event store: append, read and follow."""

from __future__ import annotations

import dataclasses
import uuid
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, TypedDict, Unpack

from . import json
from ._call import Fence
from ._fields.event_ids import GeneratedId
from ._io import Backoff, Flow, block
from ._link.client_bases import AsyncClient, BlockingClient
from ._link.lease_renewal import may_pass
from ._link.node_calls import Call, Link, escape, millis, present
from .errors import BadRequest, HandfastError, NotFound, Unknown
from .wire import AppendedEvents, EventPage, StreamPage

__all__ = ["Appended", "AsyncEvents", "Event", "Events", "Expect", "Filter", "NewEvent"]

Expect = int | Literal["none", "exists", "any"]
"""The last version that the stream must have, or whether it must have events."""

PAGE = 1000
# Some proxies cut requests after a minute or sooner.
_WAIT = 20.0


@dataclass(frozen=True)
class NewEvent:
    """An event to append. It has its id from the start, so it is appended only once."""

    stream: str
    type: str
    data: Any = None
    tags: Sequence[str] = ()
    id: str = field(default_factory=lambda: GeneratedId(uuid.uuid4()))
    metadata: Any = None
    personal: Mapping[str, Any] | None = None
    schema_version: int | None = None
    time: str | None = None

    def wire(self) -> dict[str, Any]:
        """The event as the API takes it, also in a branch.

        A saga's definition leaves out an id that you have not given, so each run has its own.
        """
        return present(**vars(self))


@dataclass(frozen=True)
class Event:
    """A stored event."""

    position: int
    stream: str
    version: int
    at_ms: int
    type: str
    data: Any = None
    tags: Sequence[str] = ()
    id: str | None = None
    metadata: Any = None
    personal: Mapping[str, Any] | None = None
    schema_version: int | None = None
    time: str | None = None

    @classmethod
    def of(cls, wire: Mapping[str, Any]) -> Event:
        """Reads the API's JSON, and ignores fields of later releases."""
        return cls(**{f.name: wire[f.name] for f in dataclasses.fields(cls) if f.name in wire})


@dataclass(frozen=True)
class Appended:
    """The last event's position, and the new last version of each stream."""

    position: int
    versions: Mapping[str, int]
    repeated: bool = False


class Filter(TypedDict, total=False):
    """Events of one `stream` or of a `prefix`, with one of the `types` and all of the `tags`."""

    stream: str
    prefix: str
    types: Sequence[str]
    tags: Sequence[str]
    correlationid: str
    upcast: str


class Events:
    """The node's event store: `hf.events`."""

    def __init__(self, hf: BlockingClient) -> None:
        self._link = hf._link

    def append(
        self,
        *events: NewEvent,
        expect: Expect | None = None,
        checks: Sequence[Mapping[str, Any]] | None = None,
        fence: Fence | None = None,
    ) -> Appended:
        """Appends all events or none. A failed check is `BadRequest` with `events_conflict`.

        After `Unknown`, append the same `NewEvent` objects again.
        """
        return block(_append(self._link, events, expect, checks, fence))

    def last_position(self) -> int:
        """The position of the last event; 0 if there is none."""
        return block(last_position(self._link))

    def read(
        self,
        *,
        after: int = 0,
        since_ms: int | None = None,
        until_ms: int | None = None,
        **which: Unpack[Filter],
    ) -> Iterator[Event]:
        """The events after a position that are there now, in their order.

        With `since_ms` and `until_ms`, only those from one time on and before another.
        """
        return _each(_Reader(self._link, after, which, since_ms, until_ms))

    def read_stream(
        self,
        stream: str,
        *,
        version: int = 1,
        since_ms: int | None = None,
        until_ms: int | None = None,
        correlationid: str | None = None,
    ) -> Iterator[Event]:
        """The events of one stream that are there now, from a version on."""
        only = present(since_ms=since_ms, until_ms=until_ms, correlationid=correlationid)
        return _each(_StreamReader(self._link, stream, version, only))

    def follow(self, *, after: int = 0, **which: Unpack[Filter]) -> Iterator[Event]:
        """As `read`, without an end. It waits while the node is down, and skips no event."""
        return _each(_Follower(self._link, after, which))


class AsyncEvents:
    """As `Events`, for asyncio."""

    def __init__(self, hf: AsyncClient) -> None:
        self._link = hf._link

    async def append(
        self,
        *events: NewEvent,
        expect: Expect | None = None,
        checks: Sequence[Mapping[str, Any]] | None = None,
        fence: Fence | None = None,
    ) -> Appended:
        """As `Events.append`."""
        return await _append(self._link, events, expect, checks, fence)

    async def last_position(self) -> int:
        """As `Events.last_position`."""
        return await last_position(self._link)

    def read(
        self,
        *,
        after: int = 0,
        since_ms: int | None = None,
        until_ms: int | None = None,
        **which: Unpack[Filter],
    ) -> AsyncIterator[Event]:
        """As `Events.read`."""
        return _each_async(_Reader(self._link, after, which, since_ms, until_ms))

    def read_stream(
        self,
        stream: str,
        *,
        version: int = 1,
        since_ms: int | None = None,
        until_ms: int | None = None,
        correlationid: str | None = None,
    ) -> AsyncIterator[Event]:
        """As `Events.read_stream`."""
        only = present(since_ms=since_ms, until_ms=until_ms, correlationid=correlationid)
        return _each_async(_StreamReader(self._link, stream, version, only))

    def follow(self, *, after: int = 0, **which: Unpack[Filter]) -> AsyncIterator[Event]:
        """As `Events.follow`."""
        return _each_async(_Follower(self._link, after, which))


async def _append(
    link: Link,
    events: Sequence[NewEvent],
    expect: Expect | None,
    checks: Sequence[Mapping[str, Any]] | None,
    fence: Fence | None,
) -> Appended:
    fields = present(expect=expect, checks=checks, fence=fence and fence._asdict())
    body = json.dumps({"events": [event.wire() for event in events], **fields}).encode()
    backoff, may_have_acted = Backoff(0.025, 1, link.timeout), False
    while True:
        options: dict[str, Any] = {"patience": backoff.left(), "may_fail_fast": not may_have_acted}
        call = await link.call("POST", "/v1/events:append", body, **options)
        may_have_acted |= call.may_have_acted
        try:
            done: AppendedEvents = link.parsed(Call(call.last, may_have_acted))
            return Appended(done["position"], done["versions"], done.get("repeated", False))
        except BadRequest as error:
            # The node looks for the ids before it checks anything. So a refusal proves that no
            # earlier attempt was done, unless its reason may be over when that attempt arrives.
            if not error.retryable:
                raise
            if not await backoff.wait(link.io):
                if may_have_acted:
                    raise Unknown(str(error)) from error
                raise


async def last_position(link: Link) -> int:
    # No event is so late.
    page: EventPage = await link.json(
        "GET", "/v1/events", query={"since_ms": 2**64 - 1, "limit": 1}
    )
    return page["next"]


def checked(which: Filter) -> Filter:
    """A mistake in a filter would select other events without an error."""
    if unknown := which.keys() - Filter.__annotations__.keys():
        raise TypeError(f"a filter has no `{min(unknown)}`: use stream, prefix, types or tags")
    if "stream" in which and "prefix" in which:
        raise ValueError("a filter has `stream` and `prefix`: give one of them")
    if isinstance(which.get("types"), str) or isinstance(which.get("tags"), str):
        raise TypeError("`types` or `tags` is a string: give a list")
    return which


async def read_page(
    link: Link,
    after: int,
    which: Filter,
    *,
    limit: int = PAGE,
    wait: float = 0,
    since_ms: int | None = None,
    until_ms: int | None = None,
) -> tuple[list[Event], int]:
    """Some events after a position, and the position up to which the node has looked."""
    stream = which.get("stream")
    # Unlike the lists `types` and `tags`, a query can have names with commas.
    names = present(types=which.get("types") or None, tags=which.get("tags") or None)
    query = {
        # The node begins either after a position or at a time.
        **({"after": after} if after or since_ms is None else {"since_ms": since_ms}),
        "until_ms": until_ms,
        "correlationid": which.get("correlationid"),
        "limit": limit,
        "wait_ms": millis(wait) or None,
        "prefix": stream or which.get("prefix") or None,
        "query": json.dumps([names]) if names else None,
        "upcast": which.get("upcast"),
    }
    page: EventPage = await link.json("GET", "/v1/events", query=query, node_wait_seconds=wait)
    events = [Event.of(event) for event in page["events"] if stream in (None, event["stream"])]
    return [event for event in events if event.at_ms >= (since_ms or 0)], page["next"]


class _Reader:
    def __init__(
        self, link: Link, after: int, which: Filter, since_ms: int | None, until_ms: int | None
    ) -> None:
        self._times = present(since_ms=since_ms, until_ms=until_ms)
        self._link, self._after, self._which = link, after, checked(which)
        self._last: int | None = None

    async def page(self) -> list[Event] | None:
        # Without a fixed end, this would never end while others append.
        if self._last is None:
            self._last = await last_position(self._link)
        if self._after >= self._last:
            return None
        events, following = await read_page(self._link, self._after, self._which, **self._times)
        # A store that was put back from a copy may end sooner.
        self._after = following if following > self._after else self._last
        return [event for event in events if event.position <= self._last]


class _StreamReader:
    def __init__(self, link: Link, stream: str, version: int, only: Mapping[str, Any]) -> None:
        self._only = only
        self._link, self._path = link, f"/v1/streams/{escape(stream)}"
        self._from: int | None = version
        self._last: int | None = None

    async def page(self) -> list[Event] | None:
        if self._from is None or (self._last is not None and self._from > self._last):
            return None
        try:
            query = {"from": self._from, "limit": PAGE, **self._only}
            page: StreamPage = await self._link.json("GET", self._path, query=query)
        except NotFound as error:
            if error.code == "no_such_stream":
                return None
            raise
        self._from, self._last = page.get("next"), self._last or page["stream"]["last"]
        return [Event.of(event) for event in page["events"] if event["version"] <= self._last]


class _Follower:
    def __init__(self, link: Link, after: int, which: Filter) -> None:
        self._link, self._after, self._which = link, after, checked(which)

    async def page(self) -> list[Event]:
        backoff = Backoff(0.05, 1)
        while True:
            try:
                events, following = await read_page(
                    self._link, self._after, self._which, wait=_WAIT
                )
            except HandfastError as error:
                if not may_pass(error):
                    raise
                await backoff.wait(self._link.io)
            else:
                self._after = max(self._after, following)
                return events


def _each(pages: _Reader | _StreamReader | _Follower) -> Iterator[Event]:
    while True:
        flow: Flow[list[Event] | None] = pages.page()
        if (events := block(flow)) is None:
            return
        yield from events


async def _each_async(pages: _Reader | _StreamReader | _Follower) -> AsyncIterator[Event]:
    while (events := await pages.page()) is not None:
        for event in events:
            yield event
