"""Workers ask the node for the calls of their sagas, run the functions, and report the results."""

from __future__ import annotations

import asyncio
import concurrent.futures
import math
from collections.abc import Callable, Sequence
from typing import Any, TypedDict

from ._fields import durations, keywords
from ._io import block
from ._link.node_calls import Link
from ._sagas.options import check_concurrency
from ._serving.call_hook import CallHook
from ._serving.error_text import DescribeError
from ._workers import decided_runs, health
from ._workers.dispatcher import Dispatcher
from ._workers.functions import Functions
from ._workers.old_rows import OldRows
from ._workers.signals import StopSignals
from .saga import Duration, Saga

__all__ = ["AsyncWorker", "Options", "Worker"]

_THREADS = 32
_TASKS = 64


class Options(TypedDict, total=False):
    """The keywords of `hf.worker`."""

    database: Any
    """As for `Steps`: for `transaction` steps, and for functions that take `db`."""
    concurrency: int | None
    """How many functions run at once: 32, or 64 if all are `async def`."""
    grace: Duration | None
    """How long functions may go on after a stop, before they are cancelled. No limit if `None`."""
    context: Callable[[], Any] | None
    """Makes a context manager for each call, as Flask's `app.app_context` does."""
    health_address: str | None
    """The `HOST:PORT` at which it serves `GET /livez` and `GET /readyz`."""
    around_call: CallHook | None
    """Makes a context manager from each call's `CallInfo`, for tracing and error reporting."""
    describe_error: DescribeError | None
    """Gives the text that the node gets for an exception, in place of the exception's own."""
    remove_barrier_rows_after: Duration | None
    """How long after a run's end the barrier keeps its steps' outputs. For ever if `None`.

    It is 3 days by default, and half of the node's `retention_ms` at most. The rows themselves are
    deleted 14 days later.
    """


class _Base:
    def __init__(
        self,
        link: Link,
        sagas: Sequence[Saga],
        *,
        database: Any = None,
        concurrency: int | None = None,
        grace: Duration | None = None,
        context: Callable[[], Any] | None = None,
        health_address: str | None = None,
        around_call: CallHook | None = None,
        describe_error: DescribeError | None = None,
        remove_barrier_rows_after: Duration | None = "3d",
        **unknown: object,
    ) -> None:
        if unknown:
            raise keywords.unknown(min(unknown), Options.__annotations__, "a worker")
        self._functions = Functions(sagas, database, context, around_call, describe_error)
        if concurrency is None:
            concurrency = _THREADS if self._functions.has_blocking else _TASKS
        check_concurrency(concurrency, "`concurrency`")
        seconds = math.inf if grace is None else durations.to_seconds(grace, "grace")
        address = None if health_address is None else health.parse_address(health_address)
        own_link, old_rows = link.blocking_copy(), None
        if remove_barrier_rows_after is not None:
            after = durations.to_seconds(remove_barrier_rows_after, "remove_barrier_rows_after")
            if self._functions.barrier_sources:
                old_rows = OldRows(own_link, self._functions, after)
        self._dispatcher = Dispatcher(
            own_link, self._functions, concurrency, seconds, address, old_rows
        )
        self._link, self._grace, self._is_stopping = link, seconds, False

    def is_healthy(self) -> bool:
        """Whether it has started, has not ended, and has a place that no overdue function holds."""
        return self._dispatcher.is_healthy()

    def request_stop(self, *, cancel: bool = False) -> None:
        """Stops as SIGTERM does, and returns at once. Any thread or signal handler may call it."""
        self._is_stopping = True
        self._dispatcher.stop(cancels=cancel)

    def _finish_decided_runs(self) -> None:
        is_working = self._dispatcher.was_started and not self._dispatcher.ended.done()
        if not is_working or self._is_stopping or self._grace == 0:
            return
        link, sagas = self._link.blocking_copy(), self._functions.sagas
        within = min(self._grace, decided_runs.WAIT_SECONDS_MAX)
        try:
            block(decided_runs.wait_until_finished(link, sagas, within, lambda: self._is_stopping))
        finally:
            block(link.io.close())


class Worker(_Base):
    """Use it in `with`, or call `run`. A `def` runs in a thread, an `async def` in its own loop."""

    def start(self) -> None:
        """Installs the barrier, stores the definitions as `Steps.register` does, and begins.

        If the node is down, the worker connects in the background. A later refusal ends the worker:
        it is logged, `is_healthy` turns false, and `stop` raises it. If the client has
        `start_without_node=False`, this raises `Unreachable` after the client's `timeout` instead.
        """
        self._dispatcher.start(None, waits_for_node=False)

    def stop(self, *, cancel: bool = False) -> None:
        """Takes no more calls, lets the functions finish or `cancel`s them, and reports them.

        Without `cancel`, it first works for up to 10 s on the undos and deliveries of decided runs.
        Raises the node's refusal if that has ended the worker before.
        """
        try:
            if not cancel:
                self._finish_decided_runs()
        finally:
            self.request_stop(cancel=cancel)
        if self._dispatcher.was_started:
            self._wait()

    def run(self) -> None:
        """Works until SIGTERM, SIGINT or `stop`. A second signal cancels the running functions.

        It waits for a node that is down, also at the start, and raises a refusal that cannot pass.
        The handlers that the application has for these signals run too.
        """
        with StopSignals(self.request_stop):
            self._dispatcher.start(None, waits_for_node=True)
            self._wait()

    def _wait(self) -> None:
        ended = self._dispatcher.ended
        try:
            # Without a timeout, a signal that another thread has received would not be handled.
            while not concurrent.futures.wait([ended], 0.5).done:
                pass
        except BaseException:
            self.request_stop(cancel=True)
            concurrent.futures.wait([ended])
            raise
        ended.result()

    def __enter__(self) -> Worker:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


class AsyncWorker(_Base):
    """`Worker` for asyncio. `async def` functions run in the loop that starts it."""

    async def start(self) -> None:
        """As `Worker.start`."""
        await self._start(waits_for_node=False)

    async def stop(self, *, cancel: bool = False) -> None:
        """As `Worker.stop`. Cancelling it cancels the functions."""
        if not self._dispatcher.was_started:
            return self.request_stop(cancel=cancel)
        try:
            if not (cancel or self._is_stopping):
                await asyncio.to_thread(self._finish_decided_runs)
            self.request_stop(cancel=cancel)
            await self._wait()
        except asyncio.CancelledError:
            self.request_stop(cancel=True)
            await self._wait()
            raise

    async def run(self) -> None:
        """As `Worker.run`. Cancelling it stops the worker as a signal does."""
        with StopSignals(self.request_stop):
            await self._start(waits_for_node=True)
            try:
                await self._wait()
            except asyncio.CancelledError:
                self.request_stop()
                await self.stop()
                raise

    async def _start(self, *, waits_for_node: bool) -> None:
        loop = asyncio.get_running_loop()
        try:
            await asyncio.to_thread(self._dispatcher.start, loop, waits_for_node=waits_for_node)
        except asyncio.CancelledError:
            self.request_stop(cancel=True)
            raise

    async def _wait(self) -> None:
        await asyncio.wrap_future(self._dispatcher.ended)

    async def __aenter__(self) -> AsyncWorker:
        await self.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()
