"""Finds the threads that go on after an `async def` was cancelled, as in `asyncio.to_thread`.

Their effects must come before the step's undo, so the attempt lasts until they have ended.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

_Job = concurrent.futures.Future[None]
_RunInExecutor = Callable[..., "asyncio.Future[Any]"]
_INTERPRETER_POOL = getattr(concurrent.futures, "InterpreterPoolExecutor", ())


class Threads:
    """The jobs that one attempt, or a task that it has started, gives to pools of threads."""

    def __init__(self) -> None:
        self._jobs: dict[_Job, asyncio.Future[Any]] = {}

    def watch(self) -> None:
        """Watches the current task."""
        _current.set(self)
        loop = asyncio.get_running_loop()
        # asyncio has no hook for these jobs. A loop written in C may take no attributes.
        if not isinstance(loop.run_in_executor, _Watching):
            with contextlib.suppress(TypeError):
                vars(loop)["run_in_executor"] = _Watching(loop.run_in_executor)

    async def wait(self) -> None:
        """Waits for the jobs whose callers were cancelled. Others are meant to outlast the step."""
        for job, awaited in [*self._jobs.items()]:
            if awaited.cancelled() and not job.cancel():
                await asyncio.wrap_future(job)

    def _start(self, run: _RunInExecutor, pool: Any, work: Callable[[], Any]) -> Any:
        job = _Job()

        def run_job() -> Any:
            if not job.set_running_or_notify_cancel():
                return None
            try:
                return work()
            finally:
                job.set_result(None)

        def forget(_: object) -> None:
            if job.cancel() or job.done():
                del self._jobs[job]

        awaited = self._jobs[job] = run(pool, run_job)
        awaited.add_done_callback(forget)
        return awaited


_current: ContextVar[Threads | None] = ContextVar("handfast_threads", default=None)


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
        return threads._start(self._run, executor, lambda: func(*arguments))
