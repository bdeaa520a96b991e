"""Gids and statements with which blocks begin without a request, as in session-protocol.md."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import threading
import time
from concurrent.futures import Future
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from .. import wire
from .._db.quick_begin import LeasedSession, QuickBegin
from .._io import AsyncIo, ReceivedResponse
from ..errors import HandfastError, Unknown
from . import lease_clock
from .decision_reports import Reports
from .node_calls import Call, Link

DEADLINES_MS = range(4_000, 3_600_001)
# For so many seconds after the node has refused a lease, blocks open without asking for one.
_REFUSAL_KEPT = 5.0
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

    def __init__(self, answer: wire.SessionTemplate) -> None:
        session = answer["session"]
        self.letter: str = answer["letter"]
        self._database, self._close = session["database"], session["close"]
        (self._id,), self._begin = _formats([session["id"]]), _formats(session["begin"])
        self._prepare = _formats(session["prepare"])
        self._commit = _formats(session.get("commit", []))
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

    def __init__(self, answer: wire.SessionLease) -> None:
        self._arrived, self._arrived_by_wall = lease_clock.now(), time.time()
        self.gid_prefix: str = answer["gid_prefix"]
        self.secret: str = answer["secret"]
        self.deadline_ms: int = answer["deadline_ms"]
        self.templates = {name: SessionTemplate(one) for name, one in answer["sessions"].items()}
        self.unavailable: list[str] = answer.get("unavailable", [])
        self._usable = answer["usable_ms"] / 1000
        self._first_number: int = answer["first_number"]
        self._numbers = iter(range(self._first_number + 1, answer["last_number"] + 1))

    def first(self) -> LeasedGid:
        """It is reserved for the block that has asked, so that no clock can turn that one away."""
        return LeasedGid(self, self._first_number, self.deadline_ms)

    def next(self) -> LeasedGid | None:
        age = lease_clock.now() - self._arrived
        # Only the time of day shows that a virtual machine was paused.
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
        # By deadline and event loop, since another loop may stand still. The result of a request
        # is its call if that has failed; after any other end, the waiting blocks look again.
        self._requests: dict[tuple[int, object], Future[Call | None]] = {}
        self._refused_until = float("-inf")
        self.uses_leases = False
        """Whether the node has said `take_lease`, and has refused no lease since."""

    @property
    def is_refused(self) -> bool:
        return lease_clock.now() < self._refused_until

    async def close(self) -> None:
        await self.reports.send_last(self._link)
        await self.link_for_threads.io.close()

    def drop(self, lease: Lease) -> None:
        with self._lock:
            if self._leases.get(lease.deadline_ms) is lease:
                del self._leases[lease.deadline_ms]

    async def next(self, deadline_ms: int) -> LeasedGid | None:
        """`None` if the block must begin at the node. Raises if the node does not respond."""
        loop = asyncio.get_running_loop() if isinstance(self._link.io, AsyncIo) else None
        key = deadline_ms, loop
        while True:
            with self._lock:
                if (lease := self._leases.get(deadline_ms)) and (gid := lease.next()):
                    return gid
                if self.is_refused or not self.uses_leases:
                    return None
                if (request := self._requests.get(key)) is None:
                    request = self._requests[key] = Future()
                    # A running future is not cancelled with one of the tasks that wait for it.
                    request.set_running_or_notify_cancel()
                    break
            if failed := (await asyncio.wrap_future(request) if loop else request.result()):
                raise self._link.error(failed)
        failed = None
        try:
            body: wire.TakeSessionLease = {"resources": [], "deadline_ms": deadline_ms}
            # A lease that never arrives is never used, so a lost response leaves nothing unknown.
            call = await self._link.call("POST", "/v1/session-leases", body, reads=True, lean=True)
            if not isinstance(call.last, ReceivedResponse) or call.last.status >= 500:
                failed = call
                raise self._link.error(call)
            return self._note_response(call)
        finally:
            del self._requests[key]
            request.set_result(failed)

    def _note_response(self, call: Call) -> LeasedGid | None:
        lease = None
        with contextlib.suppress(HandfastError, Unknown, KeyError, TypeError, AttributeError):
            lease = Lease(self._link.parsed(call))
        with self._lock:
            if lease is None:
                self._refused_until = lease_clock.now() + _REFUSAL_KEPT
                self.uses_leases = False
                return None
            self._leases.pop(lease.deadline_ms, None)
            self._leases[lease.deadline_ms] = lease
            if len(self._leases) > _DEADLINES_MAX:
                del self._leases[next(iter(self._leases))]
        return lease.first()


class Leases:
    """A forked process starts anew: it would repeat the gids of its parent."""

    def __init__(self, link: Link) -> None:
        self._link, self._current = link, ProcessLeases(link)

    def here(self) -> ProcessLeases:
        if self._current.pid != os.getpid():
            self._current = ProcessLeases(self._link)
        return self._current
