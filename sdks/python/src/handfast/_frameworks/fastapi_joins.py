"""What an endpoint under `joins` needs of Starlette: its body, its tasks, and its errors."""

from __future__ import annotations

import contextlib
import functools
import inspect
from collections.abc import Callable, Coroutine
from typing import Any

from anyio import from_thread
from starlette.background import BackgroundTask, BackgroundTasks
from starlette.concurrency import iterate_in_threadpool, run_in_threadpool
from starlette.requests import Request

from .._blocks.called_service import Called
from . import streamed_body

_DECLINED = "handfast.declined"


async def _wait(start: Callable[[], Coroutine[Any, Any, Any]], is_async: bool) -> Any:
    """A blocking endpoint is in a thread of the server's event loop."""
    return await start() if is_async else from_thread.run(start)


async def read_body(response: Any, is_async: bool) -> None:
    body = getattr(response, "body_iterator", None)
    if body is None:
        return
    blocking = None
    if not is_async and getattr(body, "ag_code", None) is iterate_in_threadpool.__code__:
        # Waiting here for a second thread of the pool could use up all of them.
        blocking = body.ag_frame.f_locals.get("iterator")
    if blocking is not None:
        chunks = streamed_body.read(blocking)
    else:
        chunks = await _wait(lambda: streamed_body.read_async(body), is_async)
    response.body_iterator = streamed_body.replay(chunks)


def tasks_of(response: Any, of_request: BackgroundTasks) -> BackgroundTasks:
    """FastAPI runs the request's tasks only if the response has none of its own."""
    if response.background is None:
        return of_request
    if not isinstance(response.background, BackgroundTasks):
        response.background = BackgroundTasks([response.background])
    tasks: BackgroundTasks = response.background
    return tasks


class Background:
    """The background tasks of one request. Those that are given `tx` or its sessions must join."""

    def __init__(self, tx: Any, tasks: BackgroundTasks) -> None:
        self._tx, self._tasks = tx, tasks.tasks
        self._run: Called = tx._run

    async def run_joined(self, is_async: bool) -> None:
        for task in [one for one in self._tasks if self._needs_block(one)]:
            self._tasks.remove(task)
            if is_async or task.is_async:
                await _wait(task, is_async)
            else:
                task.func(*task.args, **task.kwargs)

    def mark_late(self) -> None:
        """The other tasks run after the response, when the joined sessions refuse writes."""
        self._tasks[:] = [BackgroundTask(self._run_late, task) for task in self._tasks]

    async def _run_late(self, task: BackgroundTask) -> None:
        with self._run.late_work.running():
            await task()

    def _needs_block(self, task: Any) -> bool:
        if not hasattr(task, "func"):
            return False
        given = _values_in(functools.partial(task.func, *task.args, **task.kwargs))
        return any(value is self._tx or self._run.has_joined(value) for value in given)


def _values_in(call: functools.partial[Any]) -> list[object]:
    """Its arguments, its closure, its object, and the attributes of these."""
    values = [*call.args, *call.keywords.values(), getattr(call.func, "__self__", call.func)]
    for cell in getattr(call.func, "__closure__", None) or ():
        with contextlib.suppress(ValueError):
            values.append(cell.cell_contents)
    return values + [one for value in values for one in getattr(value, "__dict__", {}).values()]


def mark_error_response(request: Request, mark: Callable[[Any], Any]) -> None:
    """The exception must pass the endpoint's dependencies, so its handler marks the response."""
    request.scope[_DECLINED] = mark
    for handlers in request.scope.get("starlette.exception_handlers", ()):
        for key, handler in list(handlers.items()):
            if getattr(handler, "func", None) is not _marking:
                handlers[key] = functools.partial(_marking, handler)


async def _marking(handler: Callable[..., Any], request: Request, error: Exception) -> Any:
    if inspect.iscoroutinefunction(handler):
        response = handler(request, error)
    else:
        response = await run_in_threadpool(handler, request, error)
    response = await response if inspect.isawaitable(response) else response
    mark = request.scope.get(_DECLINED)
    return mark(response) if mark else response
