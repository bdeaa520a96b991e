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


class LateWork:
    """The tasks and threads that were started during one block, and the threads of executors.

    Other code may use the block's sessions afterwards, such as the next request of a thread.
    """

    def __init__(self) -> None:
        self._outer: LateWork | None = None
        self._older_threads: set[threading.Thread] | None = None
        self._own_threads: weakref.WeakSet[threading.Thread] = weakref.WeakSet()
        self._threads: weakref.WeakSet[threading.Thread] = weakref.WeakSet()
        self.is_same_request: Callable[[], bool] = lambda: False
        """Whether the code that asks serves the request of the block."""
        self.runs_callbacks = False
        """Whether the framework is running the callbacks that the handler has given it."""

    def begin_block(self) -> None:
        self._outer, self._older_threads = _handler.get(), set(threading.enumerate())
        self._own_threads.add(threading.current_thread())
        _handler.set(self)

    def end_block(self) -> None:
        # No `reset`: a framework may end the block in another context.
        _handler.set(self._outer)
        if self._older_threads is not None:
            self._threads.update(set(threading.enumerate()) - self._older_threads)
        self._own_threads.add(threading.current_thread())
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
        in_executor = thread in getattr(concurrent.futures.thread, "_threads_queues", ())
        is_late = (in_executor or thread in self._threads) and thread not in self._own_threads
        return _handler.get() is self or is_late
