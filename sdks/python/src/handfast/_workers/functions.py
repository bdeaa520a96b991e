"""The functions that a worker has: which database each needs, and what its call results in."""

from __future__ import annotations

import contextlib
import logging
import sys
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from .. import barrier, cancellation
from .._call import Call
from .._db import django_connections
from .._db.connection import _enter, adapt, is_async_source, transaction_async
from .._db.sql import BARRIER
from .._local.guards import install_hooks
from .._sagas.functions import BadInput, Function
from .._serving.call_hook import CallHook, around
from .._serving.database import is_scoped_session, run_behind_barrier, run_outside_barrier
from .._serving.error_text import DescribeError
from ..errors import RetryLater
from ..saga import Saga, Step
from . import results
from .attempt import Attempt
from .results import Result

_RunFunction = Callable[[Function, Call, Any, bytes | None], Awaitable[bytes]]


@dataclass(frozen=True)
class _Served:
    """A do, an undo or a delivery, with its database if it uses one."""

    step: Step[..., Any]
    function: Function
    source: Any

    @property
    def has_barrier(self) -> bool:
        return self.source is not None and not self.step._is_external


class Functions:
    """Raises `TypeError` or `ValueError` if one worker cannot serve these sagas."""

    def __init__(
        self,
        sagas: Sequence[Saga],
        database: Any,
        context: Callable[[], Any] | None,
        around_call: CallHook | None = None,
        describe_error: DescribeError | None = None,
    ) -> None:
        _check_sagas(sagas)
        self.sagas = sagas
        self.run_function: _RunFunction = Function.run
        """Tests put their failures in here."""
        self._around_call, self._describe_error = around_call, describe_error
        self._context = context or contextlib.nullcontext
        self._served = {
            (str(saga), step.name, verb): _Served(step, one, _source(saga, step, one, database))
            for saga in sagas
            for step in saga._steps.values()
            for verb, one in step._functions.items()
        }
        self.step_limits = {
            f"{saga}/{step.name}": step._concurrency
            for saga in sagas
            for step in saga._steps.values()
            if step._concurrency is not None
        }
        served = self._served.values()
        self.has_async = any(one.function.is_async for one in served)
        self.has_blocking = any(not one.function.is_async for one in served)
        self.barrier_sources = [*{id(s.source): s.source for s in served if s.has_barrier}.values()]
        # Adding a listener is not safe while other threads run queries.
        if self.barrier_sources:
            install_hooks()
        for saga in sagas:
            saga._seal("given to a worker")

    async def install_barrier(self, source: Any) -> None:
        """Needs no right to create tables if a migration has created this one."""
        async with contextlib.AsyncExitStack() as stack:
            await _enter(stack, self._context())
            with contextlib.suppress(Exception):
                async with transaction_async(source) as db:
                    await adapt(db).run(["SELECT gid FROM handfast_barrier WHERE 1 = 0"])
                return
            async with transaction_async(source) as db:
                await barrier.install_async(db)

    async def run_sql(self, source: Any, name: str, calls: list[list[Any]]) -> list[Any]:
        """Runs a statement of the barrier with each list of values, in one transaction."""
        rows: list[Any] = []
        async with contextlib.AsyncExitStack() as stack:
            if not is_async_source(source):
                stack.enter_context(_as_django_request())
            await _enter(stack, self._context())
            db = adapt(await stack.enter_async_context(transaction_async(source)))
            for values in calls:
                rows += (await db.run(BARRIER[db.dialect][name], *values)).rows
        return rows

    def is_async(self, attempt: Attempt) -> bool:
        served = self._served.get(_key(attempt))
        return served is not None and served.function.is_async

    async def run(self, attempt: Attempt) -> Result:
        """Needs a `Context` of its own. With a blocking function, this never suspends."""
        if attempt.cancellation.is_set():
            return results.NOT_STARTED
        cancellation._current.set(attempt.cancellation)
        try:
            async with contextlib.AsyncExitStack() as stack:
                served = self._served[_key(attempt)]
                attempt.function = served.function
                call = attempt.call()
                if "opentelemetry.trace" in sys.modules:
                    stack.enter_context(_in_trace(attempt))
                if served.function.is_async:
                    await stack.enter_async_context(django_connections.closing_broken_async())
                elif django_connections.uses_django():
                    stack.enter_context(_as_django_request())
                if self._context is not contextlib.nullcontext:
                    await _enter(stack, self._context())
                attempt.has_external_effect = served.function.is_external
                run = self._run_transaction if served.has_barrier else self._run_external
                return await run(served, call)
            raise RuntimeError("the worker's `context` has suppressed the function's error")
        except GeneratorExit:
            raise
        except RetryLater as later:
            attempt.log(logging.INFO, f"asks to be called later: {later}")
            return results.retry_later(later, self._describe_error)
        except BaseException as error:
            if reason := attempt.cancellation.reason:
                attempt.log(logging.WARNING, f"was cancelled: {reason}", error)
            else:
                attempt.log(logging.ERROR, "has failed", error)
            return results.failed(error, reason, self._describe_error)

    async def _run_in_hook(
        self, served: _Served, call: Call, db: Any, output: bytes | None
    ) -> bytes:
        with around(self._around_call, call, served.step):
            return await self.run_function(served.function, call, db, output)

    async def _run_transaction(self, served: _Served, call: Call) -> Result:
        async def work(db: Any, output: bytes | None) -> bytes:
            # It may have waited long for a connection, or for the row of an earlier attempt.
            cancellation.current_cancellation().check()
            result = await self._run_in_hook(served, call, db, output)
            cancellation.current_cancellation().check()
            return result

        isolation = served.step._isolation
        return results.of_barrier(await run_behind_barrier(call, served.source, work, isolation))

    async def _run_external(self, served: _Served, call: Call) -> Result:
        output, may_have_acted = b"", True

        async def work(db: Any) -> bytes:
            return await self._run_in_hook(served, call, db, None)

        async def run() -> None:
            nonlocal output, may_have_acted
            try:
                output = await run_outside_barrier(served.function, served.source, work)
            except BadInput:
                # An earlier attempt may have had other types, and so its effect.
                may_have_acted = call.attempt > 1
                raise

        # The output goes past the barrier's limit, because no row stores it.
        settled = await barrier._settle(run)
        if settled.state == "done":
            return results.done(output)
        can_be_undone = call.kind == "do" and "undo" in served.step._functions
        return results.refused(settled.body, needs_undo=can_be_undone and may_have_acted)


def _key(attempt: Attempt) -> tuple[str, str, str]:
    return attempt.saga, attempt.fields["step"], attempt.fields["verb"]


def _check_sagas(sagas: Sequence[Saga]) -> None:
    if not sagas or not all(isinstance(saga, Saga) for saga in sagas):
        raise TypeError("a worker takes one or more sagas, as in `hf.worker(order, refund)`")
    by_name: dict[str, Saga] = {}
    for saga in sagas:
        if not saga._in_workers:
            raise ValueError(
                f"`{saga}` has a `resource`, so its functions run behind a route: mount it with "
                "`Steps`, or declare a new version without `resource`"
            )
        if saga.resource != sagas[0].resource:
            raise ValueError(
                f"`{sagas[0]}` runs at `{sagas[0].resource}`, and `{saga}` at `{saga.resource}`: "
                "make a worker for each resource"
            )
        if by_name.setdefault(str(saga), saga) is not saga:
            raise ValueError(f"two sagas are called `{saga}`: raise the version of one")


def _source(saga: Saga, step: Step[..., Any], function: Function, database: Any) -> Any:
    source = step._database or database
    fits = is_async_source(source) == function.is_async
    is_transaction = step._branch["kind"] == "step" and not step._is_external
    if not (is_transaction or function.takes_db or step._isolation):
        # Django's models and a scoped session write to the database without `db`.
        is_used = step._database or isinstance(source, str) or is_scoped_session(source)
        return source if is_used and fits else None
    name = f"`{function.name}` of `{saga}`"
    if source is None:
        unused = "its parameter `db`" if function.takes_db else "its `isolation`"
        cure = "declare it as `external`" if is_transaction else f"remove {unused}"
        raise ValueError(f"{name} needs a database: pass `database=` to the worker, or {cure}")
    if not fits:
        wanted = "`def`" if function.is_async else "`async def`"
        raise TypeError(
            f"{name} does not fit its database: write {wanted}, or pass a database of its kind"
        )
    return source


@contextlib.contextmanager
def _in_trace(attempt: Attempt) -> Iterator[None]:
    from opentelemetry import context
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    token = context.attach(TraceContextTextMapPropagator().extract(attempt.headers))
    try:
        yield
    finally:
        context.detach(token)


@contextlib.contextmanager
def _as_django_request() -> Iterator[None]:
    """Django keeps a connection for each thread, also a broken one, until a request ends."""
    if not django_connections.uses_django():
        yield
        return
    from django.db import close_old_connections

    close_old_connections()
    try:
        yield
    finally:
        close_old_connections()
