"""Ends one wait when all threads of a web server wait for steps that only they could serve.

Another process may serve the steps, however slowly, so a full server alone is no evidence.
A request is *stalled* if the node's call to this application has been open for a while, and the
barrier shows that no process has begun it. The request that would stall the last thread, while
something waits in the server's queue, gives up its wait. Its thread then serves the steps.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import contextvars
import logging
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from typing import Protocol, TypeVar, cast

from .. import wire
from .._io import BlockingIo, Flow, block
from .._link.node_calls import Link, escape
from ..errors import Busy, HandfastError, NotFound, Unknown
from . import web_server
from .slots import Slots

T = TypeVar("T")

_log = logging.getLogger("handfast")

_CHECK_SECONDS = 0.25
# How long a call may be on its way to another process.
_ARRIVAL_SECONDS = 1.0
# A read of the barrier that takes longer is waiting for the step's own transaction.
_BARRIER_READ_SECONDS = 0.5
# For so long after a deadlock, requests are refused at once, so that the queue drains.
_REFUSAL_SECONDS = 5.0
_CURE = "Use `start_saga` without waiting, run the saga in a worker, or add threads to the server."

BarrierRead = Callable[[str, str], bool]
"""Takes a gid and a branch's id, and says whether any process has begun that step."""


class Route(Protocol):
    """The steps that a WSGI application serves."""

    def _is_in_request(self) -> bool: ...

    def _barrier_read(self, resource: str, call: str) -> BarrierRead | None:
        """`None` if the call, such as `POST /charges`, is not for these steps."""


_routes: list[weakref.ref[Route]] = []
_watching_threads: set[int] = set()
_last_deadlock_of_saga: dict[str, float] = {}


def add_route(route: Route) -> None:
    if weakref.ref(route) not in _routes:
        _routes.append(weakref.ref(route))


def _routes_of_request() -> list[Route]:
    return [route for weak in _routes if (route := weak()) and route._is_in_request()]


def _server_of_request() -> web_server.WebServer | None:
    return web_server.current() if _routes_of_request() else None


def _waiting_slots(server: web_server.WebServer) -> Slots:
    return Slots(f"{server.id}-waiting", server.threads)


class Watch:
    """Watches one request's wait for a run."""

    def __init__(self, link: Link, gid: str, server: web_server.WebServer) -> None:
        self._link, self._gid, self._server = link, gid, server
        self._path = f"/v1/transactions/{escape(gid)}"
        self._waiting = _waiting_slots(server)
        self._stalled = Slots(f"{server.id}-stalled", server.threads - 1)
        self._is_counted, self._has_failed = False, False
        self._thread, self._began = threading.get_ident(), time.monotonic()
        self._calls: list[wire.TimelineEntry] = []
        self._calls_since = 0.0
        self._has_begun: concurrent.futures.Future[bool] | None = None

    async def check(self) -> None:
        """Raises `Unknown` if this request must give up its wait."""
        if self._has_failed or time.monotonic() - self._began < _CHECK_SECONDS:
            return
        try:
            seen = await self._run_if_stalled()
            if seen is None:
                self._stalled.release()
            elif not self._stalled.take():
                raise self._give_up(seen)
        except (OSError, AttributeError) as error:
            # No temporary directory, or a version of the server with other attributes.
            self._has_failed = True
            _log.warning("cannot tell whether requests block `%s`: %r", self._gid, error)

    def close(self) -> None:
        self._stalled.release()
        self._waiting.release()
        if self._is_counted:
            _watching_threads.discard(self._thread)

    async def _run_if_stalled(self) -> wire.Transaction | None:
        # The tasks of an asynchronous view are one request.
        if not self._is_counted and self._thread in _watching_threads:
            return None
        self._is_counted = True
        _watching_threads.add(self._thread)
        if not self._waiting.take() or not (self._stalled.is_held or self._is_server_full()):
            return None
        try:
            seen: wire.Transaction = await self._link.json("GET", self._path, patience=0)
        except HandfastError:
            return None
        return seen if seen["outcome"] == "unknown" and self._is_stalled(seen) else None

    def _is_server_full(self) -> bool:
        return self._server.has_queue() and self._waiting.has_taken(self._server.threads)

    def _is_stalled(self, seen: wire.Transaction) -> bool:
        calls = [
            entry
            for entry in seen.get("timeline", [])
            if "attempt" in entry and "took_ms" not in entry["attempt"]
        ]
        if calls != self._calls:
            self._calls, self._calls_since, self._has_begun = calls, time.monotonic(), None
        if time.monotonic() - self._calls_since < _ARRIVAL_SECONDS:
            return False
        if self._has_begun is None:
            if not (reads := list(_own_steps(seen, calls))):
                return False
            # In a thread, because the request's connection may be in a transaction.
            job = BlockingIo(self._link.io.tls).spawn(_has_any_begun(self._gid, reads))
            self._has_begun = cast("concurrent.futures.Future[bool]", job)
            concurrent.futures.wait([self._has_begun], _BARRIER_READ_SECONDS)
        if not self._has_begun.done() or self._has_begun.exception() or self._has_begun.result():
            return False
        self._has_begun = None
        return True

    def _give_up(self, seen: wire.Transaction) -> Unknown:
        if saga := seen.get("saga"):
            _last_deadlock_of_saga[saga.partition("@")[0]] = time.monotonic()
        why = (
            f"{_cause(self._server)}. This request has stopped waiting, so that its step can run. "
            f"Cure: {_CURE}"
        )
        ask_at = self._link.bases[self._link.at] + self._path
        error = Unknown(why, gid=self._gid, ask_at=ask_at, transaction=seen)
        _log.warning("%s", error)
        return error


def _cause(server: web_server.WebServer) -> str:
    return (
        f"the web server runs only {server.threads} request{'s' * (server.threads > 1)} at once, "
        "and none is left for the steps while requests wait for their runs"
    )


def _own_steps(
    seen: wire.Transaction, calls: list[wire.TimelineEntry]
) -> Iterator[tuple[BarrierRead, str]]:
    """For each open call to this application: its barrier, and its branch's id."""
    for branch in seen.get("branches", []):
        count = sum(call.get("branch") == branch["name"] for call in calls)
        actions = [one["call"] for one in branch.get("calls", []) if one["verb"] in ("do", "try")]
        if not (count and actions):
            continue
        # Items are called in their order, and the last one is the last to get a thread.
        item = f".{branch['items']['done'] + count - 1}" if "items" in branch else ""
        for route in _routes_of_request():
            if read := route._barrier_read(branch["resource"], actions[0]):
                yield read, branch["id"] + item


async def _has_any_begun(gid: str, reads: list[tuple[BarrierRead, str]]) -> bool:
    return any(read(gid, branch) for read, branch in reads)


@contextlib.contextmanager
def watching(link: Link, gid: str) -> Iterator[Watch | None]:
    """`None` unless the caller is a request of a server with steps and a known limit."""
    if (server := _server_of_request()) is None:
        yield None
    else:
        with contextlib.closing(Watch(link, gid, server)) as watch:
            yield watch


async def watched(link: Link, gid: str, request: Flow[T]) -> T:
    """Awaits a request that the node answers only after steps of the run. May raise `Unknown`."""
    with watching(link, gid) as watch:
        if watch is None:
            return await request
        if isinstance(link.io, BlockingIo):
            request = _in_context(contextvars.copy_context(), request)
        job = link.io.spawn(request)
        try:
            while not await link.io.ended(job, _CHECK_SECONDS):
                await watch.check()
            return job.result()
        finally:
            job.cancel()


async def _in_context(context: contextvars.Context, request: Flow[T]) -> T:
    """A new thread would lack the caller's trace."""
    return context.run(block, request)


async def refuse_after_deadlock(link: Link, saga: str, gid: str | None) -> None:
    """Raises `Busy` if a new run of this saga would repeat the deadlock that has just ended."""
    last = _last_deadlock_of_saga.get(saga)
    if last is None or time.monotonic() - last > _REFUSAL_SECONDS:
        return
    server = _server_of_request()
    if server is None or not _waiting_slots(server).has_taken(server.threads - 1):
        return
    # A caller that repeats its gid must get the outcome of that run.
    with contextlib.suppress(NotFound):
        if gid is not None:
            await link.json("GET", f"/v1/transactions/{escape(gid)}")
            return
    detail = f"`{saga}` was not started: {_cause(server)}"
    problem = {"status": 503, "code": "busy", "title": "The web server is busy.", "cure": _CURE}
    raise Busy(cast(wire.Problem, {**problem, "detail": detail, "retryable": True}), 503)
