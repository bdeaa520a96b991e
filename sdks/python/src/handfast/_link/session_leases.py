"""Gids and statements with which blocks begin without a request, as in session-protocol.md."""

from __future__ import annotations

import contextlib
import os
import re
import threading
import time
from collections.abc import Collection
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from .._db.quick_begin import LeasedSession, QuickBegin
from .._io import ReceivedResponse
from ..errors import HandfastError, Unknown
from .decision_reports import Reports
from .node_calls import Link

DEADLINES_MS = range(4_000, 3_600_001)
# In seconds: how recent a session makes a lease worth its request, and its resource worth naming.
_RECENT = 10.0
_RESOURCE_KEPT = 60.0
_PAUSE = 5.0
_ASK_WITHIN = 1.0
_RESOURCES_MAX = 26
_DEADLINES_MAX = 16
_BRACES = re.compile(r"\{\{(number|deadline|first|index|second)\}\}|[{}]")


def _formats(statements: list[str]) -> list[str]:
    """Turns placeholders into fields of `str.format`."""
    return [
        _BRACES.sub(lambda found: f"{{{found[1]}}}" if found[1] else found[0] * 2, text)
        for text in statements
    ]


class SessionTemplate:
    """The statements of all sessions at one resource."""

    def __init__(self, answer: Any) -> None:
        session = answer["session"]
        self.letter: str = answer["letter"]
        self._database, self._close = session["database"], session["close"]
        (self._id,), self._begin = _formats([session["id"]]), _formats(session["begin"])
        self._prepare, self._commit = _formats(session["prepare"]), _formats(session["commit"])
        self._rollback = _formats(session["rollback"])
        self._decide = _formats(answer.get("decide", []))
        self._quick_begin = _formats(answer.get("quick_begin", []))
        self._is_ready: WeakKeyDictionary[Any, bool] = WeakKeyDictionary()

    @property
    def may_decide(self) -> bool:
        return bool(self._decide)

    def session(self, values: dict[str, object]) -> LeasedSession:
        session: LeasedSession = {
            "id": self._id.format_map(values),
            "database": self._database,
            "begin": [text.format_map(values) for text in self._begin],
            "prepare": [text.format_map(values) for text in self._prepare],
            "commit": [text.format_map(values) for text in self._commit],
            "rollback": [text.format_map(values) for text in self._rollback],
            "close": self._close,
        }
        if quick := [text.format_map(values) for text in self._quick_begin]:
            session["quick_begin"] = QuickBegin(quick, self._is_ready)
        return session

    def decide(self, values: dict[str, object]) -> list[str]:
        return [text.format_map(values) for text in self._decide]


class Lease:
    """The answer of the node, from the moment of its arrival."""

    def __init__(self, answer: Any, asked: frozenset[str]) -> None:
        self._arrived, self._arrived_by_wall = time.monotonic(), time.time()
        self.asked = asked
        self.gid_prefix: str = answer["gid_prefix"]
        self.secret: str = answer["secret"]
        self.deadline_ms: int = answer["deadline_ms"]
        self.templates = {name: SessionTemplate(one) for name, one in answer["sessions"].items()}
        self._usable = answer["usable_ms"] / 1000
        self._numbers = iter(range(answer["first_number"], answer["last_number"] + 1))

    def next(self) -> LeasedGid | None:
        age = time.monotonic() - self._arrived
        # The monotonic clock stands still while the machine is suspended.
        if age >= self._usable or abs(time.time() - self._arrived_by_wall) >= self._usable:
            return None
        number = next(self._numbers, None)
        deadline = int(age * 1000) + self.deadline_ms
        return None if number is None else LeasedGid(self, number, deadline)


class LeasedGid(NamedTuple):
    lease: Lease
    number: int
    deadline: int
    """In ms after the lease's arrival."""


class ProcessLeases:
    """The leases of one client in one process, by their deadline in ms."""

    def __init__(self, link: Link) -> None:
        self.pid = os.getpid()
        self.link_for_threads = link.blocking_copy()
        self.reports = Reports(self.link_for_threads)
        self._link = link
        self._lock = threading.Lock()
        self._leases: dict[int, Lease] = {}
        self._asking: set[int] = set()
        # When each last had a session, the oldest first.
        self._deadlines: dict[int, float] = {}
        self._resources: dict[str, float] = {}
        self._paused_until = float("-inf")

    async def close(self) -> None:
        await self.reports.send_last(self._link)
        await self.link_for_threads.io.close()

    def note_session(self, deadline_ms: int, resource: str) -> None:
        now = time.monotonic()
        with self._lock:
            _note(self._resources, resource, now, _RESOURCES_MAX)
            if oldest := _note(self._deadlines, deadline_ms, now, _DEADLINES_MAX):
                self._leases.pop(oldest, None)
            if (lease := self._leases.get(deadline_ms)) and resource not in lease.asked:
                del self._leases[deadline_ms]

    def drop(self, lease: Lease) -> None:
        with self._lock:
            if self._leases.get(lease.deadline_ms) is lease:
                del self._leases[lease.deadline_ms]

    def pause(self) -> None:
        """Drops all leases, and asks for none meanwhile."""
        with self._lock:
            self._leases.clear()
            self._paused_until = time.monotonic() + _PAUSE

    async def next(self, deadline_ms: int, resources: Collection[str]) -> LeasedGid | None:
        """`None` if a block that is going to join `resources` must open at the node."""
        with self._lock:
            lease = self._leases.get(deadline_ms)
            if lease and lease.asked.issuperset(resources) and (gid := lease.next()):
                return gid if _serves(lease, resources) else None
            if not (wanted := self._wanted(deadline_ms, resources)):
                return None
            self._asking.add(deadline_ms)
        try:
            lease = await self._ask(deadline_ms, wanted)
            if lease is None:
                self.pause()
                return None
            with self._lock:
                if time.monotonic() < self._paused_until:
                    return None
                if deadline_ms in self._deadlines:
                    self._leases[deadline_ms] = lease
                return lease.next() if _serves(lease, resources) else None
        finally:
            self._asking.discard(deadline_ms)

    def _wanted(self, deadline_ms: int, resources: Collection[str]) -> frozenset[str]:
        """The resources to ask for; none if this is no time to ask."""
        now = time.monotonic()
        is_recent = now - self._deadlines.get(deadline_ms, float("-inf")) < _RECENT
        if not is_recent or now < self._paused_until or deadline_ms in self._asking:
            return frozenset()
        joined = [name for name, at in self._resources.items() if now - at < _RESOURCE_KEPT]
        return frozenset([*dict.fromkeys([*resources, *reversed(joined)])][:_RESOURCES_MAX])

    async def _ask(self, deadline_ms: int, resources: frozenset[str]) -> Lease | None:
        body = {"resources": sorted(resources), "deadline_ms": deadline_ms}
        call = await self._link.call(
            "POST",
            "/v1/session-leases",
            body,
            patience=0,
            attempt=_ASK_WITHIN,
            once=True,
            lean=True,
        )
        if isinstance(call.last, ReceivedResponse) and call.last.status == 201:
            with contextlib.suppress(HandfastError, Unknown, KeyError, TypeError, AttributeError):
                return Lease(self._link.parsed(call), resources)
        return None


def _serves(lease: Lease, resources: Collection[str]) -> bool:
    return bool(lease.templates) and all(name in lease.templates for name in resources)


def _note(times: dict[Any, float], key: object, now: float, most: int) -> Any:
    """Returns the key that has made room, if any."""
    times.pop(key, None)
    times[key] = now
    if len(times) <= most:
        return None
    del times[oldest := next(iter(times))]
    return oldest


class Leases:
    """A forked process starts anew: it would repeat the gids of its parent."""

    def __init__(self, link: Link) -> None:
        self._link, self._current = link, ProcessLeases(link)

    def here(self) -> ProcessLeases:
        if self._current.pid != os.getpid():
            self._current = ProcessLeases(self._link)
        return self._current
