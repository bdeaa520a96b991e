"""Locks that renew themselves, and tell their holder when they are lost."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
import threading
import uuid
from collections.abc import Callable
from typing import Any

from ._io import Backoff, block, block_until_cancelled
from ._link.lease_clock import now as _now
from ._link.node_calls import Link, escape, wait_millis
from .cancellation import Cancelled
from .errors import Busy, HandfastError, LockHeld, LockLost, ProblemError, Unknown, Unreachable
from .fence import Fence
from .wire import AcquireLock, Lease, RenewedLeases

log = logging.getLogger("handfast")

# The longest wait of one request. Some proxies cut requests after a minute or sooner.
_WAIT_MAX = 25.0
# Timers stand still while the machine is suspended, so the clock is read at least this often.
_SLEEP_MAX = 1.0
_ENDS = {"lost": "it was not renewed in time", "taken_away": "an operator took it away"}


def _surely(ms: int) -> float:
    """The seconds that have at least passed here when the node has measured `ms`."""
    return max(0, ms * 0.99 - 2) / 1000


class _Lease:
    def __init__(
        self,
        link: Link,
        name: str,
        wait: float,
        request: AcquireLock,
        on_lost: Callable[[], object] | None,
    ) -> None:
        unique = uuid.uuid4().hex
        self.name = name
        self.owner = (
            request.get("owner") or f"{socket.gethostname()[:64]}/{os.getpid()}/{unique[:8]}"
        )
        self._link = link
        self._wait = wait
        self._request: AcquireLock = {**request, "owner": self.owner, "request": unique}
        self._on_lost = on_lost
        self._lease: Lease | None = None
        self._was_entered = self._is_released = False
        self._until = 0.0
        self._why_lost: str | None = None
        self._trouble = ""

    @property
    def token(self) -> int:
        """Higher than that of every earlier holder."""
        if self._lease is None:
            raise RuntimeError("the lock is not taken yet: use it in a `with` block")
        return self._lease["token"]

    @property
    def fence(self) -> Fence:
        """The lock and its token, for a guard."""
        return Fence(self.name, self.token)

    def is_held(self) -> bool:
        """Reads the clock, so it is right even just after a pause. Once false, it stays false."""
        return self._lease is not None and not self._is_released and self._loss() is None

    def check(self) -> None:
        """Raises `LockLost` unless the lock is held."""
        if not self.is_held():
            raise LockLost(self.name, self._why_lost or "its block is not running")

    def _loss(self) -> str | None:
        if self._why_lost is None and _now() >= self._until:
            self._why_lost = _ENDS["lost"] + self._trouble
        return self._why_lost

    async def _ask(self, wait: float, *, may_fail_fast: bool = False) -> Lease:
        body = {**self._request, "wait_ms": wait_millis(wait)}
        link, path = self._link, f"/v1/locks/{escape(self.name)}:acquire"
        attempt = wait + min(max(link.timeout, 1), 10)
        lease: Lease = await link.json(
            "POST", path, body, attempt=attempt, patience=0, once=True, may_fail_fast=may_fail_fast
        )
        return lease

    async def _acquire(self) -> None:
        """Repeats one request, which keeps its place in the queue and gets one lease at most."""
        if self._was_entered:
            raise RuntimeError("this lock was used already: call `lock` again")
        self._was_entered = True
        end, failing = _now() + self._wait, None
        may_be_granted = False
        while True:
            sent = _now()
            wait = min(max(end - sent, 0), _WAIT_MAX)
            try:
                lease = await self._ask(wait, may_fail_fast=not may_be_granted)
                break
            except LockHeld:
                if wait < _WAIT_MAX:
                    raise
                failing = None
            except (Unknown, Unreachable, Busy) as error:
                may_be_granted |= isinstance(error, Unknown)
                if self._link.is_failing_fast and not may_be_granted:
                    raise
                failing = failing or Backoff(0.02, 1, self._link.timeout)
                if await failing.wait(self._link.io):
                    continue
                if isinstance(error, Unknown):
                    # The caller does not hold it, and an unseen grant ends with its TTL.
                    raise Unreachable(str(error)) from error
                raise
            except asyncio.CancelledError:
                self._link.io.spawn(self._release_unseen_grant(0))
                raise
            except Cancelled:
                # A thread's request stays in the queue, and may get the lock until its wait ends.
                self._link.io.spawn(self._release_unseen_grant(wait))
                raise
        self._lease = lease
        self._until = sent + _surely(lease.get("waited_ms", 0)) + _surely(lease["ttl_ms"])

    async def _release_unseen_grant(self, wait: float) -> None:
        with contextlib.suppress(HandfastError, Unknown):
            lease = await self._ask(wait)
            await self._link.json("DELETE", f"/v1/leases/{escape(lease['lease'])}")

    async def _pause(self, seconds: float) -> None:
        await self._link.io.sleep(seconds)

    def _signal(self) -> None:
        raise NotImplementedError

    async def _keep(self) -> None:
        """Renews after a third of the time that is left, until the lock is released or lost."""
        io, share = self._link.io, 3
        while self.is_held():
            due = _now() + max((self._until - _now()) / share, 0.01)
            while self.is_held() and (left := due - _now()) > 0:
                await self._pause(min(left, _SLEEP_MAX))
            if not self.is_held():
                break
            # Half of the time, so that another attempt fits.
            until, patience = self._until, max((self._until - _now()) / 2, 0.001)
            job = io.spawn(self._renew(patience))
            try:
                await io.ended(job, patience)
            finally:
                job.cancel()
            share = 3 if self._until > until else 8
        if not self._is_released:
            self._tell()

    def _tell(self) -> None:
        self._signal()
        on_lost, self._on_lost = self._on_lost, None
        try:
            if on_lost:
                on_lost()
        except Exception:
            log.exception("`on_lost` of the lock `%s` has failed", self.name)

    async def _renew(self, patience: float) -> None:
        assert self._lease
        lease, sent = self._lease["lease"], _now()
        try:
            answer: RenewedLeases = await self._link.json(
                "POST", "/v1/leases:renew", {"leases": [lease]}, patience=0, attempt=patience
            )
        except (HandfastError, Unknown) as error:
            self._trouble = f": {error}"
            return
        if not self.is_held():
            return
        if lease in answer["renewed"]:
            self._until = max(self._until, sent + _surely(answer["renewed"][lease]))
            self._trouble = ""
        elif why := answer.get("lost", {}).get(lease):
            self._why_lost = _ENDS.get(why, f"the node says `{why}`")

    async def _release(self) -> str | None:
        """Returns why the lock was lost before, if it was."""
        assert self._lease
        why, self._is_released = self._loss(), True
        # A lost lease is not released, since nobody would wait for its `delay` then.
        if why is None:
            path = f"/v1/leases/{escape(self._lease['lease'])}"
            patience = min(self._link.timeout, max(self._until - _now(), 0))
            try:
                await self._link.json("DELETE", path, patience=patience)
            except (HandfastError, Unknown) as error:
                if isinstance(error, ProblemError) and error.code in (
                    "lease_lost",
                    "no_such_lease",
                ):
                    why = self._why_lost = error.detail
                else:
                    log.warning("the lock `%s` is free only after its TTL: %s", self.name, error)
        if why is not None:
            self._signal()
        return why


class Lock(_Lease):
    """Held inside its `with` block, and renewed by a thread. `lost` is set when it is lost."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.lost = threading.Event()
        self._left = threading.Event()

    async def _pause(self, seconds: float) -> None:
        self._left.wait(seconds)

    def _signal(self) -> None:
        self.lost.set()

    def __enter__(self) -> Lock:
        block_until_cancelled(self._acquire())
        self._link.io.spawn(self._keep())
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            why = block(self._release())
        finally:
            self._left.set()
        if why is not None and error is None:
            raise LockLost(self.name, why)


class AsyncLock(_Lease):
    """A `Lock` for asyncio, renewed by a task. Its loss cancels the block, if that is wanted."""

    def __init__(self, *arguments: Any, cancel: bool) -> None:
        super().__init__(*arguments)
        self.lost = asyncio.Event()
        self._cancels = cancel
        self._has_cancelled = False

    def _signal(self) -> None:
        self.lost.set()
        if self._cancels and self._task and not self._is_released:
            self._has_cancelled = self._task.cancel()

    async def __aenter__(self) -> AsyncLock:
        await self._acquire()
        self._task = asyncio.current_task()
        self._keeper = self._link.io.spawn(self._keep())
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._keeper.cancel()
        is_ours = self._has_cancelled
        if is_ours and self._task:
            is_ours = self._task.uncancel() == 0
        why = await self._link.io.shielded(self._release())
        is_cut_off = is_ours and isinstance(error, asyncio.CancelledError)
        if why is not None and (error is None or is_cut_off):
            raise LockLost(self.name, why) from error
