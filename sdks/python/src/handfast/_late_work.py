"""Finds work that a called service's handler has left behind, and that goes on after its block."""

from __future__ import annotations

import contextlib
import threading
import weakref
from collections.abc import Iterator
from contextvars import ContextVar

# A task inherits it from the code that starts it.
_handler: ContextVar[LateWork | None] = ContextVar("handfast_handler", default=None)


class LateWork:
    """The tasks and threads that were started during one block.

    Other code may use the block's sessions afterwards, such as the next request of a thread.
    """

    def __init__(self) -> None:
        self._outer: LateWork | None = None
        self._older_threads: set[threading.Thread] | None = None
        self._threads: weakref.WeakSet[threading.Thread] = weakref.WeakSet()

    def begin_block(self) -> None:
        self._outer, self._older_threads = _handler.get(), set(threading.enumerate())
        _handler.set(self)

    def end_block(self) -> None:
        # No `reset`: a framework may end the block in another context.
        _handler.set(self._outer)
        if self._older_threads is not None:
            started = set(threading.enumerate()) - self._older_threads
            self._threads.update(started - {threading.current_thread()})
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
        return _handler.get() is self or threading.current_thread() in self._threads
