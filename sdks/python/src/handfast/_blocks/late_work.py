"""Finds work that a called service's handler has left behind, and that goes on after its block."""

from __future__ import annotations

import concurrent.futures.thread
import contextlib
import threading
import weakref
from collections.abc import Callable, Iterator
from contextvars import ContextVar

# A task inherits it from the code that starts it.
_handler: ContextVar[LateWork | None] = ContextVar("handfast_handler", default=None)


def _executor_of(thread: threading.Thread) -> object:
    """The queue of the executor that owns the thread, or `None`."""
    return getattr(concurrent.futures.thread, "_threads_queues", {}).get(thread)


def _origin_of(thread: threading.Thread) -> object:
    """Equal for all threads on which one server runs its requests."""
    return type(thread), getattr(thread, "_target", None), _executor_of(thread)


class LateWork:
    """The tasks and threads that were started during one block, and the threads of executors.

    Other code may use the block's sessions afterwards, such as the server's next request.
    """

    def __init__(self) -> None:
        self._outer: LateWork | None = None
        self._older_threads: set[threading.Thread] | None = None
        self._own_origins: list[object] = []
        self._threads: weakref.WeakSet[threading.Thread] = weakref.WeakSet()
        self.is_same_request: Callable[[], bool] = lambda: False
        """Whether the code that asks serves the request of the block."""
        self.runs_callbacks = False
        """Whether the framework is running the callbacks that the handler has given it."""

    def begin_block(self) -> None:
        self._outer, self._older_threads = _handler.get(), set(threading.enumerate())
        self._own_origins.append(_origin_of(threading.current_thread()))
        _handler.set(self)

    def end_block(self) -> None:
        # No `reset`: a framework may end the block in another context.
        _handler.set(self._outer)
        if self._older_threads is not None:
            self._threads.update(set(threading.enumerate()) - self._older_threads)
        self._own_origins.append(_origin_of(threading.current_thread()))
        self._outer = self._older_threads = None

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Around work that the framework runs for the handler after the response."""
        token = _handler.set(self)
        try:
            yield
        finally:
            _handler.reset(token)

    def is_running(self) -> bool:
        """Whether the code that asks is such work."""
        if self.runs_callbacks and self.is_same_request():
            return True
        thread = threading.current_thread()
        # An executor passes no context on, and its threads may be older than the block.
        may_be_late = _executor_of(thread) is not None or thread in self._threads
        is_late = may_be_late and _origin_of(thread) not in self._own_origins
        return _handler.get() is self or is_late
