"""Tells a function in a worker that it should stop. A thread cannot be stopped from outside."""

from __future__ import annotations

import threading
from contextvars import ContextVar
from typing import Literal

__all__ = ["Cancellation", "Cancelled", "Reason", "current_cancellation"]

Reason = Literal["aborted", "timeout", "lost", "stopping"]
"""The run has aborted, the time is over, the lease is lost, or the worker's grace has ended."""


class Cancelled(BaseException):
    """Ends a blocking function. Like asyncio's `CancelledError`, it passes `except Exception`."""

    def __init__(self, reason: Reason) -> None:
        super().__init__(reason)
        self.reason = reason


class Cancellation:
    """The request to stop one attempt. Other threads may use it too."""

    def __init__(self) -> None:
        self.reason: Reason | None = None
        """`None` while the function should go on."""
        self._event = threading.Event()

    def is_set(self) -> bool:
        """Whether the function should stop."""
        return self.reason is not None

    def wait(self, timeout: float | None = None) -> bool:
        """Blocks until the function should stop, or for `timeout` seconds. Returns `is_set()`."""
        return self._event.wait(timeout)

    def check(self) -> None:
        """Raises `Cancelled` if the function should stop."""
        if self.reason is not None:
            raise Cancelled(self.reason)

    def sleep(self, seconds: float) -> None:
        """As `time.sleep`, but raises `Cancelled` as soon as the function should stop."""
        self.wait(seconds)
        self.check()

    def _set(self, reason: Reason) -> None:
        self.reason = reason
        self._event.set()


_current: ContextVar[Cancellation | None] = ContextVar("handfast_cancellation", default=None)


def current_cancellation() -> Cancellation:
    """That of the running function. Outside a worker, it is never set."""
    return _current.get() or Cancellation()


def _pending() -> Cancellation | None:
    """The cancellation that may end a wait which begins now. A clean-up's waits have none."""
    cancellation = _current.get()
    return None if cancellation is None or cancellation.is_set() else cancellation
