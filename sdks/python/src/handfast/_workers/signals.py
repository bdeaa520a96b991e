"""SIGTERM and SIGINT stop a worker, and still reach the application around it."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import threading
from collections.abc import Callable
from types import FrameType
from typing import Any

_log = logging.getLogger("handfast")

_EXIT_SECONDS = 5.0
_SIGNALS = (signal.SIGTERM, signal.SIGINT)

# Its `blocked` has the signals that this thread holds back while it forks.
_forking = threading.local()


class StopSignals:
    """Handles the signals within `with`, if that is in the main thread."""

    def __init__(self, request_stop: Callable[..., None]) -> None:
        self._request_stop = request_stop
        self._pid = os.getpid()
        self._earlier: dict[int, Any] = {}
        self._received: list[int] = []
        self._deferred: BaseException | None = None
        self._has_ended = False

    def __enter__(self) -> None:
        if threading.current_thread() is threading.main_thread():
            for number in _SIGNALS:
                self._earlier[number] = signal.getsignal(number) or signal.SIG_DFL
                signal.signal(number, self)

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._has_ended = True
        for number, earlier in self._earlier.items():
            if signal.getsignal(number) is self:
                signal.signal(number, earlier)
        if self._deferred and kind is None:
            raise self._deferred
        if signal.SIGTERM in self._received and self._earlier[signal.SIGTERM] is signal.SIG_DFL:
            # Ending the process would cut off the application's clean-up after `run`.
            timer = threading.Timer(_EXIT_SECONDS, _warn_of_living_on)
            timer.daemon = True
            timer.start()

    def __call__(self, number: int, frame: FrameType | None) -> None:
        earlier = self._earlier[number]
        # A server may restore the handler in a fork, which has no worker, or after the end.
        has_worker = os.getpid() == self._pid and not self._has_ended
        if has_worker:
            self._received.append(number)
            self._request_stop(cancel=len(self._received) > 1)
        elif signal.getsignal(number) is self:
            signal.signal(number, earlier)
            signal.raise_signal(number)
            return
        try:
            if _is_of_application(earlier):
                earlier(number, frame)
        except BaseException as error:
            if not has_worker:
                raise
            # A handler's `sys.exit` must not cancel the running functions.
            self._deferred = error


def _block_before_fork() -> None:
    """Python would drop a signal that reaches the fork before its handlers are restored."""
    handled = {number for number in _SIGNALS if isinstance(signal.getsignal(number), StopSignals)}
    _forking.blocked = handled - signal.pthread_sigmask(signal.SIG_BLOCK, handled)


def _unblock_after_fork() -> None:
    signal.pthread_sigmask(signal.SIG_UNBLOCK, vars(_forking).pop("blocked", ()))


def _restore_in_fork() -> None:
    """In a function's fork, Python runs a handler only if its signal interrupts a system call."""
    for number in _SIGNALS:
        while isinstance(handler := signal.getsignal(number), StopSignals):
            signal.signal(number, handler._earlier[number])
    _unblock_after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_block_before_fork,
        after_in_parent=_unblock_after_fork,
        after_in_child=_restore_in_fork,
    )


def _is_of_application(handler: Any) -> bool:
    """Python and `asyncio.run` have default handlers of SIGINT, which would interrupt the stop."""
    owner = getattr(getattr(handler, "func", None), "__self__", None)
    is_of_asyncio = isinstance(owner, getattr(asyncio, "Runner", ()))
    return callable(handler) and handler is not signal.default_int_handler and not is_of_asyncio


def _warn_of_living_on() -> None:
    _log.warning(
        "SIGTERM has stopped the worker, but its process still runs: end the other work when "
        "`run()` returns, or use the worker in `with`, which leaves signals to the application"
    )
