"""Loads, decides, appends and takes snapshots, with the same stored forms as the Rust client."""

from __future__ import annotations

import contextlib
import dataclasses
import logging
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple, Protocol, cast

from .. import _types, json, wire
from .._io import Backoff
from .._link.node_calls import Link, escape
from .._sagas import losses
from ..errors import BadRequest, HandfastError, IdTaken, NotFound, Unknown, Unreadable
from ..events import PAGE, Event, NewEvent, _append, read_page
from ..template import literal

_log = logging.getLogger("handfast")
_EPOCH = datetime.fromtimestamp(0, UTC)


class Decider(Protocol):
    def decide(self, command: Any, /) -> Iterable[Any]: ...
    def evolve(self, event: Any, /) -> object: ...


@dataclass(frozen=True)
class Snapshots:
    """Change `format` whenever the state or `evolve` changes, so that old snapshots are ignored.

    A load takes a snapshot when it has read `every` events, or with a `timedelta`, when it finds
    new events and the last one in the snapshot is older. Without it, only `snapshot` takes one.
    """

    format: str
    every: int | timedelta | None = None


class AsOf(NamedTuple):
    """The last value of one field of the events."""

    field: str
    last: int

    @classmethod
    def of(cls, version: int | None, position: int | None, at: datetime | None) -> AsOf | None:
        if at is not None and at.utcoffset() is None:
            raise ValueError("`at` has no time zone: give it a `tzinfo`")
        at_ms = None if at is None else (at - _EPOCH) // timedelta(milliseconds=1)
        limits = {"version": version, "position": position, "at_ms": at_ms}
        given = [cls(name, last) for name, last in limits.items() if last is not None]
        if len(given) > 1:
            raise ValueError("give one of `version`, `position` and `at`")
        return given[0] if given else None

    def excludes(self, event: Event | Loaded[Any]) -> bool:
        return bool(getattr(event, self.field) > self.last)


class Codec:
    """The user's events as stored events, and back."""

    def __init__(
        self,
        events: Sequence[type],
        schemas: Mapping[str, int],
        write: Callable[[str, Any], NewEvent] | None,
        read: Callable[[Event], Any] | None,
    ) -> None:
        if not events and not (write and read):
            raise TypeError("list the classes of the events, or give `write` and `read`")
        for kind in events:
            _types.schema_of(kind)
        self._kinds, self._schemas = {kind.__name__: kind for kind in events}, schemas
        self._write, self._read = write or self._write_fields, read or self._read_fields
        self.upcast = ",".join(f"{name}:{version}" for name, version in schemas.items()) or None

    def _write_fields(self, stream: str, event: Any) -> NewEvent:
        name = type(event).__name__
        if self._kinds.get(name) is not type(event):
            raise TypeError(f"`{name}` is not among `events`, so it could never be read again")
        data = json.loads(json.dumps(_types.plain(event)))
        # An event that does not fit its own type would make its stream unreadable for ever.
        read_back = _types.load(type(event), data, name)
        try:
            losses.check(type(event), event, read_back, name)
        except losses.OtherClass:
            # Later loads would compute another state than this command did.
            raise
        except losses.Loss:
            # An event may mask a secret, or leave a field out, on purpose.
            pass
        return NewEvent(stream, name, data)

    def _read_fields(self, stored: Event) -> Any:
        if stored.type not in self._kinds:
            raise ValueError(f"`{stored.type}` is not among `events`")
        # Rust writes null for an event without fields.
        data = {} if stored.data is None else stored.data
        return _types.load(self._kinds[stored.type], data, "data")

    def write(self, stream: str, event: Any) -> NewEvent:
        new = self._write(stream, event)
        version = new.schema_version or self._schemas.get(new.type)
        return dataclasses.replace(new, schema_version=version)

    def read(self, stored: Event) -> Any:
        known = self._schemas.get(stored.type)
        if known is not None and (stored.schema_version or 0) > known:
            why = f"it has version {stored.schema_version} of `{stored.type}`, and not {known}"
            raise Unreadable(stored.position, why)
        try:
            return self._read(stored)
        except Exception as error:
            raise Unreadable(stored.position, str(error)) from error


@dataclass
class Loaded[S: Decider]:
    """The state of a stream, with the version, position and time of its last event, or 0."""

    stream: str
    state: S
    _codec: Codec = field(repr=False)
    version: int = 0
    position: int = 0
    at_ms: int = 0
    events_read: int = 0
    """The events before these came from a snapshot."""
    _first: int = field(default=0, repr=False)
    _since_ms: int = field(default=0, repr=False)
    _subjects: set[str] = field(default_factory=set, repr=False)

    def branch(self, name: str, command: Any) -> wire.Branch:
        """Decides, and makes a branch of the events for `tx.add` or `submit`.

        Its transaction aborts with `events_conflict` if the stream has changed since the load.
        """
        events = [self._codec.write(self.stream, one).wire() for one in self.state.decide(command)]
        for event in events:
            # The node makes ids from the branch's, so a repeated request has the same content.
            del event["id"]
        branch = {"name": name, "resource": "events", "events": events, "checks": [self._check()]}
        return cast(wire.Branch, literal(branch))

    def _check(self) -> dict[str, Any]:
        return {"stream": self.stream, "expect": self.version}

    def _evolve(self, event: Any) -> None:
        following = self.state.evolve(event)
        # Each phase of a state machine may have its own class.
        if hasattr(following, "evolve"):
            self.state = cast(S, following)

    def _apply(self, stored: Event) -> None:
        if (event := self._codec.read(stored)) is not None:
            self._evolve(event)
        if self.version == 0:
            self._since_ms = stored.at_ms
        self.version, self.position, self.at_ms = stored.version, stored.position, stored.at_ms
        self.events_read += 1
        self._subjects |= {name for name, one in (stored.personal or {}).items() if one is not None}


@dataclass(frozen=True)
class Executed[S: Decider]:
    """A command that is done. If it is `repeated`, the states are the present ones."""

    states: dict[str, S]
    position: int
    """A read model that has this position has the command's events."""
    repeated: bool


class Streams[S: Decider]:
    def __init__(
        self, link: Link, state: type[S], codec: Codec, snapshots: Snapshots | None
    ) -> None:
        if snapshots:
            _types.schema_of(state)
        self._link, self._state, self._codec, self._snapshots = link, state, codec, snapshots

    async def load(self, stream: str, as_of: AsOf | None = None) -> Loaded[S]:
        loaded = await self._restore(stream)
        if loaded is None or (as_of and as_of.excludes(loaded)):
            loaded = Loaded(stream, self._state(), self._codec)
        loaded = await self._read_on(loaded, as_of)
        if as_of is None and self._is_snapshot_due(loaded):
            try:
                await self._keep(loaded)
            except HandfastError, Unknown:
                pass  # Without it, the next load only takes longer.
            except (TypeError, ValueError) as error:
                _log.warning("`%s` gets no snapshot: %s", stream, error)
        return loaded

    async def _read_on(self, loaded: Loaded[S], as_of: AsOf | None) -> Loaded[S]:
        path = f"/v1/streams/{escape(loaded.stream)}"
        while True:
            query = {"from": loaded.version + 1, "limit": PAGE, "upcast": self._codec.upcast}
            try:
                page: wire.StreamPage = await self._link.json("GET", path, query=query)
            except NotFound as error:
                if error.code == "no_such_stream":
                    return loaded
                raise
            if loaded.version and page["stream"]["first"] != loaded._first:
                # It was cut meanwhile.
                loaded = Loaded(loaded.stream, self._state(), self._codec)
                continue
            loaded._first = page["stream"]["first"]
            for event in map(Event.of, page["events"]):
                if as_of and as_of.excludes(event):
                    return loaded
                loaded._apply(event)
            if page.get("next") is None:
                return loaded

    async def execute(self, id: str, commands: Sequence[tuple[str, Any]]) -> Executed[S]:
        backoff, tag = Backoff(0.002, 0.2, self._link.timeout), f"command:{id}"
        while True:
            streams = await self._load_all(commands)
            # After the load: a state that has the command's events must not decide on it again.
            if before := await self._tagged(tag):
                if others := [event.stream for event in before if event.stream not in streams]:
                    raise IdTaken(id, others[0])
                return _executed(await self._load_all(commands), before[-1].position, True)
            if not (events := self._decide(tag, streams, commands)):
                position = max((loaded.position for loaded in streams.values()), default=0)
                return _executed(streams, position, False)
            checks = [loaded._check() for loaded in streams.values()]
            try:
                appended = await _append(self._link, events, None, checks, None)
            except BadRequest as error:
                if _is_race(error) and await backoff.wait(self._link.io):
                    continue
                raise
            if appended.repeated:
                # If its events were cut, only the store knows that the state had them already.
                with contextlib.suppress(HandfastError):
                    streams = await self._load_all(commands)
            return _executed(streams, appended.position, appended.repeated)

    def _decide(
        self, tag: str, streams: dict[str, Loaded[S]], commands: Sequence[tuple[str, Any]]
    ) -> list[NewEvent]:
        events: list[NewEvent] = []
        for stream, command in commands:
            # A generator must not see the state change while it decides.
            for event in list(streams[stream].state.decide(command)):
                new = self._codec.write(stream, event)
                streams[stream]._evolve(event)
                id, tags = f"{tag}:{len(events)}", [*new.tags, tag]
                events.append(dataclasses.replace(new, id=id, tags=tags))
        return events

    async def _load_all(self, commands: Sequence[tuple[str, Any]]) -> dict[str, Loaded[S]]:
        return {stream: await self.load(stream) for stream in dict(commands)}

    async def _tagged(self, tag: str) -> list[Event]:
        """The index finds them, so an empty page is the end."""
        found: list[Event] = []
        events, after = await read_page(self._link, 0, {"tags": [tag]})
        while events:
            found += events
            events, after = await read_page(self._link, after, {"tags": [tag]})
        return found

    async def snapshot(self, stream: str) -> None:
        if self._snapshots is None:
            raise RuntimeError("the repository has no `snapshots`")
        if (loaded := await self.load(stream)).version:
            await self._keep(loaded, patience=None)

    async def discard_snapshot(self, stream: str) -> None:
        await self._link.json("DELETE", _snapshot_path(stream))

    def _is_snapshot_due(self, loaded: Loaded[S]) -> bool:
        every = self._snapshots.every if self._snapshots and loaded.events_read else None
        if isinstance(every, timedelta):
            return time.time() - loaded._since_ms / 1000 >= every.total_seconds()
        return every is not None and loaded.events_read >= every

    async def _keep(self, loaded: Loaded[S], patience: float | None = 0) -> None:
        assert self._snapshots
        state = json.loads(json.dumps(_types.plain(loaded.state)))
        restored = _types.load(self._state, state, "state")
        # Attributes that are no fields are lost, and a dataclass would not compare them.
        before, after = (getattr(one, "__dict__", one) for one in (loaded.state, restored))
        if type(restored) is not type(loaded.state) or before != after:
            raise ValueError("the state comes back from JSON as another: declare all its types")
        snapshot: wire.Snapshot = {
            "version": loaded.version,
            "position": loaded.position,
            "at_ms": loaded.at_ms,
            "format": self._snapshots.format,
            "first": loaded._first,
            "state": state,
            "subjects": sorted(loaded._subjects),
        }
        await self._link.json("PUT", _snapshot_path(loaded.stream), snapshot, patience=patience)

    async def _restore(self, stream: str) -> Loaded[S] | None:
        """Whatever is wrong with a snapshot, the events are read instead."""
        if self._snapshots is None:
            return None
        try:
            kept: wire.Snapshot = await self._link.json("GET", _snapshot_path(stream), patience=0)
            if kept["format"] != self._snapshots.format:
                return None
            state = _types.load(self._state, kept["state"], "state")
        except HandfastError, _types.Misfit:
            return None
        loaded = Loaded(
            stream, state, self._codec, kept["version"], kept["position"], kept["at_ms"]
        )
        loaded._first, loaded._since_ms = kept["first"], kept["at_ms"]
        loaded._subjects = set(kept.get("subjects", ()))
        return loaded


def _snapshot_path(stream: str) -> str:
    return f"/v1/snapshots/{escape(stream)}"


def _executed[S: Decider](
    streams: dict[str, Loaded[S]], position: int, repeated: bool
) -> Executed[S]:
    return Executed({name: loaded.state for name, loaded in streams.items()}, position, repeated)


def _is_race(error: BadRequest) -> bool:
    """Whether another append came between. A stream that is closed stays so."""
    failed = error.problem.get("failed_checks", [])
    is_closed = any(stream.get("closed") for check in failed if (stream := check.get("stream")))
    return error.code == "events_conflict" and not is_closed
