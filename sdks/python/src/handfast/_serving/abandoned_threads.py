"""Finds the threads that go on after their `async def` has ended, as in `asyncio.to_thread`.

Their effects must come before the step's undo, so the attempt lasts until they have ended.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import functools
import sys
import time
from collections.abc import AsyncIterator, Callable
from contextvars import ContextVar
from typing import Any

_Job = concurrent.futures.Future[None]
_RunInExecutor = Callable[..., "asyncio.Future[Any]"]
_INTERPRETER_POOL = getattr(concurrent.futures, "InterpreterPoolExecutor", ())
_NO_RESULT = (concurrent.futures.CancelledError, concurrent.futures.TimeoutError)


class Threads:
    """The jobs that one attempt, or a task that it has started, gives to pools of threads."""

    def __init__(self) -> None:
        self._jobs: dict[_Job, bool] = {}
        """Each with whether its caller was cancelled."""

    def watch(self) -> None:
        """Watches the current task."""
        _current.set(self)
        loop = asyncio.get_running_loop()
        # asyncio has no hook for these jobs. A loop written in C may take no attributes.
        if not isinstance(loop.run_in_executor, _Watching):
            with contextlib.suppress(TypeError):
                vars(loop)["run_in_executor"] = _Watching(loop.run_in_executor)
        if sys.modules.get("anyio"):
            _watch_anyio()

    def have_ended(self) -> bool:
        return all(job.done() for job in self._jobs.copy())

    def wait(self, within: float, *, is_cancelled: bool) -> None:
        """Blocks for `within` seconds at most, because a job may be meant to outlast the step.

        A job that the attempt's cancellation has abandoned is not, so it has no limit.
        """
        end = time.monotonic() + within
        for job, is_abandoned in self._jobs.copy().items():
            left = None if is_cancelled and is_abandoned else max(0, end - time.monotonic())
            with contextlib.suppress(*_NO_RESULT):
                job.result(left)

    def _add(self, work: Callable[[], Any]) -> tuple[Callable[[], Any], Callable[..., None]]:
        """Returns what the pool runs, and what to call when the caller no longer waits for it."""
        job = _Job()
        self._jobs[job] = False

        def run_job() -> Any:
            if not job.set_running_or_notify_cancel():
                return None
            try:
                return work()
            finally:
                job.set_result(None)

        def leave(*_: object) -> None:
            if job.cancel() or job.done():
                del self._jobs[job]
            else:
                self._jobs[job] = True

        return run_job, leave


_current: ContextVar[Threads | None] = ContextVar("handfast_threads", default=None)


@contextlib.asynccontextmanager
async def waited_for_after_error(within: float) -> AsyncIterator[None]:
    """Holds an error back until the block's threads have ended, for `within` seconds at most."""
    threads, outer = Threads(), _current.get()
    threads.watch()
    try:
        try:
            yield
        finally:
            # The wait below is a job too, and must not wait for itself.
            _current.set(outer)
    except Exception:
        if not threads.have_ended():
            await asyncio.to_thread(threads.wait, within, is_cancelled=False)
        raise


class _Watching:
    """A loop's `run_in_executor`, which is unchanged outside the functions of sagas."""

    def __init__(self, run: _RunInExecutor) -> None:
        self._run = run

    def __call__(self, executor: Any, func: Callable[..., Any], *arguments: Any) -> Any:
        threads = _current.get()
        # A pool of processes or of interpreters could not pickle the wrapper.
        has_threads = isinstance(executor, concurrent.futures.ThreadPoolExecutor | None)
        if threads is None or not has_threads or isinstance(executor, _INTERPRETER_POOL):
            return self._run(executor, func, *arguments)
        run_job, leave = threads._add(lambda: func(*arguments))
        try:
            awaited = self._run(executor, run_job)
        except BaseException:
            leave()
            raise
        awaited.add_done_callback(leave)
        return awaited


@functools.cache
def _watch_anyio() -> None:
    """anyio has threads of its own, which FastAPI's `run_in_threadpool` uses."""
    import anyio.to_thread

    original: Callable[..., Any] = anyio.to_thread.run_sync

    @functools.wraps(original)
    async def run_sync(func: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        if (threads := _current.get()) is None:
            return await original(func, *arguments, **options)
        run_job, leave = threads._add(lambda: func(*arguments))
        try:
            return await original(run_job, **options)
        finally:
            leave()

    vars(anyio.to_thread)["run_sync"] = run_sync
