"""Where functions run: blocking ones in threads, and `async def` ones in an event loop."""

from __future__ import annotations

import asyncio
import collections
import contextvars
import logging
import queue
import threading
from collections.abc import Callable, Coroutine
from typing import Any

from .._db.connection import finish, is_async_source, release
from .._serving.abandoned_threads import Threads
from . import results
from .attempt import Attempt
from .functions import Functions
from .results import Result


def start_thread(work: Callable[[], object], *, ignores_breakpoints: bool = False) -> None:
    """A daemon, so that a function which ignores its cancellation cannot keep the process."""
    thread = threading.Thread(target=work, name="handfast-worker", daemon=True)
    if ignores_breakpoints:
        # Without these marks, the debuggers of VS Code and PyCharm pause every thread.
        vars(thread).update(pydev_do_not_trace=True, is_pydev_daemon_thread=True)
    thread.start()


class Executor:
    """Without the application's `loop`, it starts one. `on_end` gets each attempt's result."""

    def __init__(
        self,
        functions: Functions,
        loop: asyncio.AbstractEventLoop | None,
        on_end: Callable[[Attempt, Result], None],
    ) -> None:
        self._functions, self._loop, self._on_end = functions, loop, on_end
        self._queue: queue.SimpleQueue[Attempt | None] = queue.SimpleQueue()
        self._threads = 0
        self._idle_threads = collections.deque[None]()
        """One item for each. A `Semaphore` would take a lock in Python for each attempt."""
        self._new_tasks: list[Attempt] = []
        self._end_own_loop: Callable[[], object] = lambda: None
        if loop is None and functions.has_async:
            self._start_own_loop()

    def _start_own_loop(self) -> None:
        has_started = threading.Event()

        async def serve() -> None:
            loop, closed = asyncio.get_running_loop(), asyncio.Event()
            self._loop, self._end_own_loop = loop, lambda: loop.call_soon_threadsafe(closed.set)
            has_started.set()
            await closed.wait()

        start_thread(lambda: asyncio.run(serve()))
        has_started.wait()

    def install_barriers(self) -> None:
        for source in self._functions.barrier_sources:
            self.run(source, self._functions.install_barrier(source))

    def run[T](self, source: Any, flow: Coroutine[Any, Any, T]) -> T:
        """Runs the worker's own statements where their database can be used, and waits for them."""
        if is_async_source(source):
            assert self._loop
            return asyncio.run_coroutine_threadsafe(flow, self._loop).result()
        try:
            return contextvars.Context().run(finish, flow)
        finally:
            release(source)

    def start(self, attempt: Attempt) -> None:
        """Only one thread may call this. An `async def` waits for its `start_tasks`."""
        if self._functions.is_async(attempt):
            self._new_tasks.append(attempt)
            return
        if self._idle_threads:
            self._idle_threads.pop()
        else:
            start_thread(self._run_queued)
            self._threads += 1
        self._queue.put(attempt)

    def start_tasks(self) -> None:
        """Wakes the loop once for all new attempts, because each wake-up is a system call."""
        attempts, self._new_tasks = self._new_tasks, []

        def start_all() -> None:
            for attempt in attempts:
                self._start_task(attempt)

        if attempts:
            assert self._loop
            self._loop.call_soon_threadsafe(start_all, context=contextvars.Context())

    def close(self) -> None:
        for _ in range(self._threads):
            self._queue.put(None)
        self._end_own_loop()

    def _run_queued(self) -> None:
        while attempt := self._queue.get():
            try:
                result = contextvars.Context().run(finish, self._functions.run(attempt))
            except BaseException as error:
                # A `def` has returned something that must be awaited.
                result = results.failed(error)
            self._idle_threads.append(None)
            self._on_end(attempt, result)

    def _start_task(self, attempt: Attempt) -> None:
        # A task can end as cancelled before its first step, and also after its function's return.
        result, threads = results.NOT_STARTED, Threads()

        async def run() -> None:
            nonlocal result
            threads.watch()
            result = await self._functions.run(attempt)

        attempt.task = asyncio.create_task(run())
        attempt.task.add_done_callback(lambda _: self._end_task(attempt, result, threads))

    def _end_task(self, attempt: Attempt, result: Result, threads: Threads) -> None:
        """A function that is done has left its threads running on purpose."""
        is_cancelled = attempt.cancellation.is_set()
        if (result["outcome"] == "done" and not is_cancelled) or threads.have_ended():
            self._on_end(attempt, result)
            return

        def end() -> None:
            threads.wait(attempt.fields["timeout_ms"] / 1000, is_cancelled=is_cancelled)
            self._on_end(attempt, result)

        attempt.log(logging.WARNING, "has ended, and waits for threads that it has started")
        # Not in the task, whose wait a cancellation would end.
        start_thread(end)
