"""Participants handle each event once, change their own database, and publish the next events.

The emitted events are the barrier's stored answer, so they commit with the work. They are published
after the commit. If an event arrives again, the work is skipped, and the stored events are
published again under the same ids.
"""

from __future__ import annotations

import hashlib
import logging
import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Unpack

from . import barrier, json, outcome
from ._call import Call, checked_name
from ._db.connection import adapt, blocking, resolved, transaction, transaction_async
from ._events.incoming import BadMessage, Incoming
from ._io import Backoff, block
from ._link.node_calls import Link
from ._local.guards import install_hooks
from .branches import Branches
from .events import Event, NewEvent, _append
from .groups import _StoppedWaiting
from .template import Template

if TYPE_CHECKING:
    from .client import AsyncHandfast, Handfast
    from .groups import Settings, Stop, WorkerOptions

__all__ = [
    "BYTES_MAX",
    "EVENTS_MAX",
    "AsyncParticipant",
    "BadMessage",
    "Emit",
    "Incoming",
    "Participant",
    "Reply",
]

EVENTS_MAX = 64
"""The most events that a handler emits: a transaction has no more branches."""
BYTES_MAX = 60_000
"""The most JSON of the events and the ids of their cause: it fits into a transaction's input."""

_log = logging.getLogger("handfast")
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")


@dataclass(frozen=True)
class Emit:
    """An event that a handler emits. At a broker, the stream is its subject and key."""

    stream: str
    type: str
    data: Any = None


@dataclass(frozen=True)
class Reply:
    """The reply to a command. Send it with your broker's client, then acknowledge the command."""

    to: str
    headers: dict[str, str]
    body: bytes


Handler = Callable[[Incoming, Any], Sequence[Emit] | None]
AsyncHandler = Callable[[Incoming, Any], Awaitable[Sequence[Emit] | None]]


class _Base:
    def __init__(self, link: Link, name: str, database: Any, to: tuple[str, str] | None) -> None:
        self._link, self._name = link, checked_name("name", name)
        self._database, self._publish_to = database, to
        install_hooks()

    def _call(self, event: Incoming) -> Call:
        """Its gid also begins the ids of the emitted events. All SDKs compute the same."""
        digest = hashlib.sha256(f"{self._name}\0{event.source}\0{event.id}".encode()).hexdigest()
        return Call(f"event-{digest[:32]}", self._name, "do")

    def _stored(self, cause: Incoming, emitted: Sequence[Emit] | None) -> list[Emit]:
        """Refuses events that the node would refuse after the commit."""
        events = list(emitted or ())
        if not all(isinstance(event, Emit) for event in events):
            raise TypeError("a handler must return a list of `Emit`, or `None`")
        if len(events) > EVENTS_MAX:
            raise ValueError(f"{len(events)} events are emitted: emit at most {EVENTS_MAX}")
        for name in [name for event in events for name in (event.stream, event.type)]:
            if not 0 < len(name.encode()) <= 256 or _CONTROL.search(name):
                must = "be 1 to 256 bytes, without controls"
                raise ValueError(f"`stream` and `type` of an event must {must}")
        size = len((json.dumps(events) + json.dumps(_about(cause))).encode())
        if size > BYTES_MAX and events:
            why = f"the events and the ids of their cause have {size} bytes"
            raise ValueError(f"{why}: emit at most {BYTES_MAX}")
        return events

    async def _through_outage(self, handle: Callable[[], object], stop: Stop | None) -> None:
        """Otherwise each event would use up its attempts, and its key would need an operator."""
        while True:
            try:
                await resolved(handle())
                return
            except Exception as error:
                # A `database` of the wrong type would never respond.
                if isinstance(error, TypeError) or await self._database_responds():
                    raise
                _log.warning("the participant `%s` waits for its database: %r", self._name, error)
            await self._wait_for_database(stop)

    async def _wait_for_database(self, stop: Stop | None) -> None:
        backoff = Backoff(0.05, 1)
        while stop is None or not stop.is_set():
            await backoff.wait(self._link.io)
            if await self._database_responds():
                return
        raise _StoppedWaiting

    async def _database_responds(self) -> bool:
        try:
            async with transaction_async(self._database, for_barrier=True) as db:
                await adapt(db).run(["SELECT 1"])
        except Exception:
            return False
        return True

    async def _publish(self, gid: str, cause: Incoming, events: list[dict[str, Any]]) -> None:
        if not events:
            return
        about = _about(cause)
        if self._publish_to is None:
            metadata = {**about, "source": self._name}
            new = [
                NewEvent(**e, id=f"{gid}/{at}", metadata=metadata) for at, e in enumerate(events)
            ]
            await _append(self._link, new, None, None, None)
            return
        # All goes through the input, in which the node looks for no templates.
        (resource, to), deliveries = self._publish_to, Branches()
        for at, event in enumerate(events):
            message = {
                "to": to,
                "type": Template(f"{{{{input.events.{at}.type}}}}"),
                "subject": Template(f"{{{{input.events.{at}.stream}}}}"),
                "data": Template(f"{{{{input.events.{at}.data}}}}"),
                "causationid": Template("{{input.causationid}}"),
                "correlationid": Template("{{input.correlationid}}"),
            }
            deliveries.deliver(resource, message, name=str(at), order_key=event["stream"])
        input = {**about, "events": events}
        seen = await outcome.submit(self._link, deliveries, None, gid=gid, input=input)
        outcome.committed(self._link, seen)


class Participant(_Base):
    """A service that handles events and commands once. Under another name, it would do so again.

    `database` is as for `Steps`, and has the barrier's table. Events go to the event store, or with
    `publish_to=(resource, destination)` to a broker, by the node's deliveries.
    """

    def __init__(
        self, hf: Handfast, name: str, database: Any, *, publish_to: tuple[str, str] | None = None
    ) -> None:
        super().__init__(hf._link, name, database, publish_to)
        self._group = hf.group(name)

    def create_group(self, **settings: Unpack[Settings]) -> None:
        """Creates the consumer group of its name, with `stop_loops`. This is safe to repeat."""
        settings.setdefault("stop_loops", True)
        self._group.create(**settings)

    def run(self, handler: Handler, **options: Unpack[WorkerOptions]) -> None:
        """Handles the events of the consumer group of its name, which must exist.

        While the database is down, it waits, and the events use up no attempts.
        """

        def handle(event: Event) -> None:
            once = partial(self.handle, Incoming.of(event), handler)
            block(self._through_outage(once, options.get("stop")))

        self._group.run(handle, **options)

    def handle(self, event: Incoming, handler: Handler) -> None:
        """Runs `handler(event, db)` unless it ran before, commits, and publishes what it returned.

        Acknowledge the event afterwards. After any error, handle it again: nothing is done twice.
        """
        call, work = self._call(event), blocking(handler)
        with transaction(self._database, for_barrier=True) as db:
            events = _events(barrier.run(call, db, lambda: self._stored(event, work(event, db))))
        block(self._publish(call.gid, event, events))

    def answer(self, command: Incoming, work: Callable[[Incoming, Any], object]) -> Reply | None:
        """Runs `work(command, db)` as `barrier.run` does, and commits.

        There is no reply to a command that came after its undo, or if the work returns `LATER`.
        """
        call, to = _command(command)
        with transaction(self._database, for_barrier=True) as db:
            return _reply(call, to, barrier.run(call, db, lambda: work(command, db)))


class AsyncParticipant(_Base):
    """As `Participant`, for asyncio."""

    def __init__(
        self,
        hf: AsyncHandfast,
        name: str,
        database: Any,
        *,
        publish_to: tuple[str, str] | None = None,
    ) -> None:
        super().__init__(hf._link, name, database, publish_to)
        self._group = hf.group(name)

    async def create_group(self, **settings: Unpack[Settings]) -> None:
        """As `Participant.create_group`."""
        settings.setdefault("stop_loops", True)
        await self._group.create(**settings)

    async def run(self, handler: AsyncHandler, **options: Unpack[WorkerOptions]) -> None:
        """As `Participant.run`."""

        async def handle(event: Event) -> None:
            once = partial(self.handle, Incoming.of(event), handler)
            await self._through_outage(once, options.get("stop"))

        await self._group.run(handle, **options)

    async def handle(self, event: Incoming, handler: AsyncHandler) -> None:
        """As `Participant.handle`."""

        async def work() -> list[Emit]:
            return self._stored(event, await handler(event, db))

        call = self._call(event)
        async with transaction_async(self._database, for_barrier=True) as db:
            events = _events(await barrier.run_async(call, db, work))
        await self._publish(call.gid, event, events)

    async def answer(
        self, command: Incoming, work: Callable[[Incoming, Any], Awaitable[object]]
    ) -> Reply | None:
        """As `Participant.answer`."""
        call, to = _command(command)
        async with transaction_async(self._database, for_barrier=True) as db:
            return _reply(call, to, await barrier.run_async(call, db, lambda: work(command, db)))


def _about(cause: Incoming) -> dict[str, str]:
    return {"causationid": cause.id, "correlationid": cause.correlationid or cause.id}


def _events(settled: barrier.Settled) -> list[dict[str, Any]]:
    # A recorded refusal would drop the event without a trace, so this rolls it back.
    if settled.state != "done":
        raise barrier.BarrierError("an event cannot be refused: emit one that says what failed")
    return list(json.loads(settled.body))


def _command(command: Incoming) -> tuple[Call, str]:
    if command.call is None or command.reply_to is None:
        raise BadMessage("the message has no header `handfast-reply-to`, so pass it to `handle`")
    return command.call, command.reply_to


def _reply(call: Call, to: str, settled: barrier.Settled) -> Reply | None:
    if settled.state in ("late", "accepted"):
        return None
    headers = {
        "handfast-transaction": call.gid,
        "handfast-branch": call.branch,
        "handfast-call": call.kind,
    }
    if settled.status != 200:
        headers["handfast-answer"] = "refused"
    return Reply(to, headers, settled.body)
