"""The two ways to wait: by blocking, and with asyncio.

Each flow is written once, as a coroutine that waits only through an `Io`. With `BlockingIo` it
never suspends, so `block` runs it to its end without an event loop.
"""

from __future__ import annotations

import asyncio
import collections
import concurrent.futures
import contextlib
import os
import random
import ssl
import sys
import threading
import time
from asyncio import AbstractEventLoop
from collections.abc import Coroutine, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol, cast

import httpx

from . import cancellation, json
from ._lean_http import (
    ANSWER_BYTES_MAX,
    CONNECT_TIMEOUT,
    IDLE_SECONDS,
    AsyncLeanTransport,
    LeanRequest,
    LeanTransport,
)

if TYPE_CHECKING:
    from .wire import Problem

type Flow[T] = Coroutine[Any, Any, T]

Request = httpx.Request | LeanRequest

# How long a cancelled task waits for its clean-up, which then continues without it.
SHIELD_SECONDS = 30.0
_IDLE_TRANSPORTS_MAX = 256
_LIMITS = httpx.Limits(
    max_connections=None, max_keepalive_connections=None, keepalive_expiry=IDLE_SECONDS
)
_NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout)
# How long a cancelled function still waits for a response, so that its undo follows the request.
_LAST_RESPONSE_SECONDS = 0.5

_wait_cancellation: ContextVar[cancellation.Cancellation | None] = ContextVar(
    "handfast_wait_cancellation", default=None
)


def block[T](flow: Flow[T]) -> T:
    """Runs a flow that never suspends."""
    try:
        flow.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    flow.close()
    raise TypeError("a blocking client cannot await: use AsyncHandfast")


def block_until_cancelled[T](flow: Flow[T]) -> T:
    """As `block`, for a long wait. It raises `Cancelled` if a worker cancels its function."""
    token = _wait_cancellation.set(cancellation._pending())
    try:
        return block(flow)
    finally:
        _wait_cancellation.reset(token)


class Backoff:
    """Pauses that double, each shortened at random so that callers do not return together."""

    def __init__(self, first: float, longest: float, within: float = float("inf")) -> None:
        self._first = self._next = first
        self._longest = longest
        self._end = time.monotonic() + within
        self.ends_with: cancellation.Cancellation | None = None

    def left(self) -> float:
        if self.ends_with and self.ends_with.is_set():
            return 0.0
        return max(0.0, self._end - time.monotonic())

    def extend(self, seconds: float) -> float:
        self._end += seconds
        return seconds

    def reset(self) -> None:
        self._next = self._first

    def pause(self) -> float:
        pause = self._next * random.uniform(0.5, 1)
        self._next = min(self._next * 2, self._longest)
        return pause

    async def wait(self, io: Io, pause: float | None = None) -> bool:
        """Sleeps for the next pause. Returns false at once if that would reach the end."""
        pause = self.pause() if pause is None else pause
        if pause >= self.left():
            return False
        await io.sleep(pause)
        return True


@dataclass(frozen=True)
class ReceivedResponse:
    """A complete HTTP response, from a node or from a proxy in front of it."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    def problem(self) -> Problem | None:
        """The problem in the body; `None` if the answer is not from a node."""
        try:
            value = json.loads(self.body)
        except ValueError:
            return None
        is_problem = isinstance(value, dict) and {"code", "title", "detail"} <= value.keys()
        return cast("Problem", value) if is_problem else None

    def retry_after(self) -> float | None:
        text = self.headers.get("retry-after", "").strip()
        return float(text) if text.isascii() and text.isdigit() else None


@dataclass(frozen=True)
class Fault:
    """Why an attempt has no answer, and whether the request may have left this process."""

    why: str
    sent: bool = True


class Job[T](Protocol):
    """A flow that runs beside its caller: in a thread, or in a task."""

    def result(self) -> T: ...
    def cancel(self) -> bool: ...


class Io(Protocol):
    """All that a flow may wait for."""

    tls: ssl.SSLContext

    async def sleep(self, seconds: float) -> None: ...

    async def exchange(self, request: Request, within: float) -> ReceivedResponse | Fault: ...

    def spawn[T](self, flow: Flow[T]) -> Job[T]:
        """Starts a flow. Cancelling it stops a task, but not a thread."""

    async def ended(self, job: Job[Any], within: float) -> bool:
        """Waits for the end of a job, and says whether it came in time."""

    async def shielded[T](self, flow: Flow[T]) -> T:
        """Runs a flow to its end. If the caller is cancelled meanwhile, that is raised then."""

    async def together(self, flows: Sequence[Flow[None]]) -> None:
        """Runs flows that raise no `Exception`: side by side if that needs no threads."""

    async def close(self) -> None: ...


def _limit(request: httpx.Request, within: float) -> None:
    timeout = httpx.Timeout(within, connect=min(within, CONNECT_TIMEOUT))
    request.extensions["timeout"] = timeout.as_dict()


def _fault(error: httpx.HTTPError) -> Fault:
    return Fault(str(error) or type(error).__name__, sent=not isinstance(error, _NOT_SENT))


def _late(within: float) -> Fault:
    return Fault(f"no answer within {within * 1000:.0f} ms")


_TOO_LONG = Fault(f"the answer is longer than {ANSWER_BYTES_MAX} bytes")


class _Pool[T]:
    """Lends each request a transport of its own, which has a connection for each address.

    For each request, httpx's own pool takes time in the square of its connections, and under load
    it closes them all. There is no limit on requests: calls that wait for locks must not hold up
    the renewal of a lease.
    """

    def __init__(self) -> None:
        self._idle = collections.deque[tuple[float, T]]()
        self._lock = threading.Lock()
        self._is_closed = False

    def take(self) -> T | None:
        with self._lock:
            return self._idle.pop()[1] if self._idle else None

    def give_back(self, transport: T) -> list[T]:
        """Returns the transports that the caller must close."""
        now, surplus = time.monotonic(), list[T]()
        with self._lock:
            if self._is_closed:
                return [transport]
            self._idle.append((now, transport))
            while len(self._idle) > _IDLE_TRANSPORTS_MAX or self._idle[0][0] < now - IDLE_SECONDS:
                surplus.append(self._idle.popleft()[1])
        return surplus

    def close(self) -> list[T]:
        """Returns the transports that the caller must close."""
        with self._lock:
            self._is_closed = True
            return [transport for _, transport in self._idle]


class BlockingIo:
    """Waits by blocking the thread."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        self.tls = tls
        self._pools: dict[tuple[int, bool], _Pool[Any]] = {}

    def _pool(self, is_lean: bool) -> _Pool[Any]:
        # After a fork, a shared socket would give one process the answer of another.
        key = os.getpid(), is_lean
        return self._pools.get(key) or self._pools.setdefault(key, _Pool())

    def _new_transport(self, is_lean: bool) -> httpx.BaseTransport | LeanTransport:
        if is_lean:
            return LeanTransport(self.tls)
        return httpx.HTTPTransport(verify=self.tls, limits=_LIMITS)

    async def sleep(self, seconds: float) -> None:
        if watched := _wait_cancellation.get():
            watched.sleep(seconds)
        else:
            time.sleep(seconds)  # noqa: ASYNC251

    async def exchange(self, request: Request, within: float) -> ReceivedResponse | Fault:
        if _wait_cancellation.get() is None:
            return await self._exchange(request, within)
        # Nothing can interrupt a thread that reads from a socket.
        job = self.spawn(self._exchange(request, within))
        while not await self.ended(job, _LAST_RESPONSE_SECONDS):
            pass
        return job.result()

    async def _exchange(self, request: Request, within: float) -> ReceivedResponse | Fault:
        end, body = time.monotonic() + within, bytearray()
        pool = self._pool(is_lean := isinstance(request, LeanRequest))
        transport: Any = pool.take() or self._new_transport(is_lean)
        try:
            if isinstance(request, LeanRequest):
                return ReceivedResponse(*transport.send(request, within))
            _limit(request, within)
            response = transport.handle_request(request)
            try:
                for chunk in response.iter_bytes():
                    body += chunk
                    if len(body) > ANSWER_BYTES_MAX:
                        return _TOO_LONG
                    if time.monotonic() > end:
                        return _late(within)
            finally:
                response.close()
        except httpx.ReadTimeout, httpx.WriteTimeout:
            return _late(within)
        except httpx.HTTPError as error:
            return _fault(error)
        finally:
            for surplus in pool.give_back(transport):
                surplus.close()
        return ReceivedResponse(response.status_code, response.headers, bytes(body))

    def spawn[T](self, flow: Flow[T]) -> Job[T]:
        future: concurrent.futures.Future[T] = concurrent.futures.Future()
        future.set_running_or_notify_cancel()

        def run() -> None:
            # In some builds of Python, a thread inherits its context.
            _wait_cancellation.set(None)
            try:
                future.set_result(block(flow))
            except BaseException as error:
                future.set_exception(error)

        threading.Thread(target=run, name="handfast", daemon=True).start()
        return future

    async def ended(self, job: Job[Any], within: float) -> bool:
        future = cast("concurrent.futures.Future[Any]", job)
        watched = _wait_cancellation.get()
        if watched and watched.is_set():
            concurrent.futures.wait([future], _LAST_RESPONSE_SECONDS)
            if not future.done():
                watched.check()
        return bool(concurrent.futures.wait([future], within).done)

    async def shielded[T](self, flow: Flow[T]) -> T:
        return await flow

    async def together(self, flows: Sequence[Flow[None]]) -> None:
        with contextlib.ExitStack() as unstarted:
            for flow in flows:
                unstarted.callback(flow.close)
            for flow in flows:
                await flow

    async def close(self) -> None:
        for is_lean in (False, True):
            for transport in self._pools.pop((os.getpid(), is_lean), _Pool()).close():
                transport.close()


class AsyncIo:
    """Waits with asyncio."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        self.tls = tls
        self._pools: dict[tuple[AbstractEventLoop, bool], _Pool[Any]] = {}
        # A loop holds its tasks only weakly.
        self._tasks: set[asyncio.Task[Any]] = set()

    def _pool(self, is_lean: bool) -> _Pool[Any]:
        # A connection works only in the loop that opened it.
        key = asyncio.get_running_loop(), is_lean
        if key not in self._pools:
            for other in list(self._pools):
                if other[0].is_closed():
                    self._pools.pop(other, None)
            self._pools[key] = _Pool()
        return self._pools[key]

    def _new_transport(self, is_lean: bool) -> httpx.AsyncBaseTransport | AsyncLeanTransport:
        if is_lean:
            return AsyncLeanTransport(self.tls)
        return httpx.AsyncHTTPTransport(verify=self.tls, limits=_LIMITS)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def exchange(self, request: Request, within: float) -> ReceivedResponse | Fault:
        end, body = time.monotonic() + within, bytearray()
        pool = self._pool(is_lean := isinstance(request, LeanRequest))
        transport: Any = pool.take() or self._new_transport(is_lean)
        try:
            if isinstance(request, LeanRequest):
                return ReceivedResponse(*await transport.send(request, within))
            _limit(request, within)
            response = await transport.handle_async_request(request)
            try:
                async for chunk in response.aiter_bytes():
                    body += chunk
                    if len(body) > ANSWER_BYTES_MAX:
                        return _TOO_LONG
                    if time.monotonic() > end:
                        return _late(within)
            finally:
                await response.aclose()
        except httpx.ReadTimeout, httpx.WriteTimeout:
            return _late(within)
        except httpx.HTTPError as error:
            return _fault(error)
        finally:
            for surplus in pool.give_back(transport):
                await surplus.aclose()
        return ReceivedResponse(response.status_code, response.headers, bytes(body))

    def spawn[T](self, flow: Flow[T]) -> Job[T]:
        task = asyncio.create_task(flow)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def ended(self, job: Job[Any], within: float) -> bool:
        done, _ = await asyncio.wait([cast("asyncio.Task[Any]", job)], timeout=within)
        return bool(done)

    async def shielded[T](self, flow: Flow[T]) -> T:
        task = cast("asyncio.Task[T]", self.spawn(flow))
        # Nobody reads the error of a flow whose caller is cancelled.
        task.add_done_callback(lambda _: task.cancelled() or task.exception())
        end, cancelled = time.monotonic() + SHIELD_SECONDS, None
        # anyio cancels each further `await` of a cancelled scope, so this loop would spin.
        anyio = sys.modules.get("anyio")
        with anyio.CancelScope(shield=True) if anyio else contextlib.nullcontext():
            while not task.done() and (left := end - time.monotonic()) > 0:
                try:
                    await asyncio.wait([task], timeout=left)
                except asyncio.CancelledError as error:
                    cancelled = error
        if cancelled:
            raise cancelled
        return await asyncio.shield(task)

    async def together(self, flows: Sequence[Flow[None]]) -> None:
        if len(flows) == 1:
            return await flows[0]
        # With `return_exceptions`, a cancelled caller continues only when every flow has ended.
        for error in await asyncio.gather(*flows, return_exceptions=True):
            if error is not None:
                raise error

    async def close(self) -> None:
        loop = asyncio.get_running_loop()
        for is_lean in (False, True):
            for transport in self._pools.pop((loop, is_lean), _Pool()).close():
                await transport.aclose()
