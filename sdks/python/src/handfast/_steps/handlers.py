"""What the handlers of all web frameworks share."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Literal

from .. import barrier, wire
from .._call import BadCall, Call, Kind
from .._client.waiting_runs import reply_of
from .._db.connection import (
    USE_ASYNC,
    blocking,
    finish,
    is_async_source,
    resolved,
)
from .._http import Request, Response
from .._io import block
from .._link import start_up
from .._link.node_calls import Deferred, Link
from .._local.guards import install_hooks
from .._sagas.functions import Function
from .._serving import abandoned_threads, deployment
from .._serving.call_hook import CallHook, around
from .._serving.database import GuardedWork, run_behind_barrier, run_outside_barrier
from .._serving.error_text import DescribeError
from .._warnings import warn
from ..errors import OpenRuns, RetryLater, TooLate
from ..saga import Saga, Step
from ..signature import BadSignature, Secrets, Verifier
from . import responses
from .external_call import ExternalCall
from .row_lease import InProgress, RowLease, spawn

if TYPE_CHECKING:
    from ..client import AsyncHandfast, Handfast

Work = Callable[[Call, Any], Any]

BODY_BYTES_MAX = 2 << 20
STEPS_ATTRIBUTE = "_handfast_steps"
"""The attribute of a handler's view that holds its `Steps`."""
# How long an external function that has raised keeps its lease for the threads that it has left.
_THREAD_WAIT_SECONDS_MAX = 60.0

_log = logging.getLogger("handfast")

_NO_SECRET = (
    "`secret` of Steps is None, so no signature is checked, and anybody who reaches this service "
    "can run its steps: set the secret's variable, or pass `secret=False` if only Handfast can"
    " reach it"
)


def _verifier_of(secret: Secrets | Verifier | Literal[False] | None) -> Verifier | None:
    if secret is None:
        # Developers see the warnings of their tests, and operators see the log.
        warn(_NO_SECRET, RuntimeWarning)
        _log.warning(_NO_SECRET)
        return None
    if secret is False:
        return None
    return secret if isinstance(secret, Verifier) else Verifier(secret)


class BaseSteps:
    """Checks a call, runs its work behind the barrier in a new transaction, and commits."""

    def __init__(
        self,
        database: Any,
        *,
        secret: Secrets | Verifier | Literal[False] | None,
        body_bytes_max: int = BODY_BYTES_MAX,
        around_call: CallHook | None = None,
        describe_error: DescribeError | None = None,
    ) -> None:
        """`database` is an engine, session maker or scoped session of SQLAlchemy, the alias of a
        Django database, a pool of psycopg, or a function that opens a connection.

        `secret` is the resource's signing secret, or `False` if only Handfast can reach the
        service. `None`, as from an unset variable, also checks no signature, and warns.
        A body above `body_bytes_max` is not read, and gets 413.
        `around_call` makes a context manager from each call's `CallInfo`, as in a worker.
        `describe_error` gives the text that the node gets for an exception, besides its type.
        """
        self._database, self._body_bytes_max = database, body_bytes_max
        self._around_call, self._describe_error = around_call, describe_error
        self._verifier = _verifier_of(secret)
        self._sagas: dict[str, Saga] = {}
        self._deferred_registration: Deferred | None = None
        # Adding a listener is not safe while other threads run queries.
        install_hooks()

    def respond(self, request: Request, work: Work | None) -> Response:
        """Without `work`, only `ask` is answered. Errors are logged, and get 500."""
        call = self._read(request, only_ask=work is None)
        if isinstance(call, Response):
            return call
        try:
            return responses.of_result(self._run(call, work))
        except RetryLater as later:
            return responses.retry_later(call, request.path, later)
        except Exception as error:
            return responses.failed(call, request.path, error, self._describe_error)

    async def respond_async(self, request: Request, work: Work | None) -> Response:
        """As `respond`, for asyncio."""
        call = self._read(request, only_ask=work is None)
        if isinstance(call, Response):
            return call
        try:
            return responses.of_result(await self._run_async(call, work))
        except RetryLater as later:
            return responses.retry_later(call, request.path, later)
        except Exception as error:
            return responses.failed(call, request.path, error, self._describe_error)

    def finish(self, hf: Handfast, call: Call, work: Work) -> barrier.Settled:
        """Runs `work(call, db)` for a call whose handler returned `LATER`, commits, and replies.

        The work runs once, and not after its undo. Repeat this until it returns. If the reply is
        too late, the step's undo follows.
        """
        settled = self._run(call, work)
        if reply := reply_of(call, settled):
            with contextlib.suppress(TooLate):
                hf.reply(**reply)
        return settled

    async def finish_async(self, hf: AsyncHandfast, call: Call, work: Work) -> barrier.Settled:
        """As `finish`, for asyncio."""
        settled = await self._run_async(call, work)
        if reply := reply_of(call, settled):
            with contextlib.suppress(TooLate):
                await hf.reply(**reply)
        return settled

    def register(self, hf: Handfast, *, ignore: Sequence[str] = ()) -> list[OpenRuns]:
        """Call it at start-up: it stores the definitions of the mounted sagas that are missing,
        and each `limit` that has changed.

        Raises `BadRequest` with `saga_version_taken` if one is stored with other content, and
        `MissingHandlers` if open runs need a version that is not mounted, unless `ignore` has
        it as `order@1` or `order`. Open runs of later versions are only logged and returned.

        If the node is down, it returns an empty list and goes on in the background, unless the
        client has `start_without_node=False`. A refusal is then logged, and ends `is_healthy`.
        """
        return block(self._register(hf._link, ignore))

    async def register_async(
        self, hf: AsyncHandfast, *, ignore: Sequence[str] = ()
    ) -> list[OpenRuns]:
        """As `register`, for asyncio."""
        return await self._register(hf._link, ignore)

    def is_healthy(self) -> bool:
        """False once a registration in the background has failed. True while the node is down."""
        return not (self._deferred_registration and self._deferred_registration.has_failed)

    async def _register(self, link: Link, ignore: Sequence[str]) -> list[OpenRuns]:
        sagas = [*self._sagas.values()]
        task = f"the registration of {', '.join(f'`{saga}`' for saga in sagas)}"
        register = functools.partial(deployment.register, sagas=sagas, ignore=ignore)
        elsewhere = await start_up.now_or_later(link, task, register)
        self._deferred_registration = link.deferred.get(task)
        return elsewhere or []

    def _add_sagas(
        self, sagas: Sequence[Saga], routes: Sequence[str | None], *, can_await: bool = False
    ) -> dict[str, str]:
        """Returns the name of the route for each prefix. `routes` are the application's names."""
        is_async = is_async_source(self._database)
        if is_async and not can_await:
            raise TypeError("the database needs asyncio, and this framework's views block")
        wanted = "`async def`" if is_async else "`def`"
        for saga in sagas:
            if saga._in_workers:
                raise ValueError(
                    f"`{saga}` has no `resource`, so its functions run in workers: "
                    "pass it to `hf.worker`, or give it the `resource` of this application"
                )
            for step in saga._steps.values():
                kinds = {function.is_async for function in step._functions.values()}
                if kinds | {is_async_source(step._database or self._database)} != {is_async}:
                    raise TypeError(
                        f"`{step.name}` of `{saga}` does not fit the database of Steps: "
                        f"it and its undo must be {wanted}, with a database of the same kind"
                    )
            if (
                self._sagas.setdefault(f"{saga.prefix}/{saga.name}/{saga.version}", saga)
                is not saga
            ):
                raise ValueError(f"two sagas are called `{saga}`: raise the version of one")
        # Flask allows no dot in the name of a route.
        names = {saga.prefix: f"handfast{saga.prefix.replace('.', '~')}" for saga in sagas}
        if taken := [prefix for prefix, name in names.items() if name in routes]:
            raise ValueError(f"`{taken[0]}` is mounted already: mount all its sagas in one call")
        return names

    def _has_saga(self, name: str) -> bool:
        return any(saga.name == name for saga in self._sagas.values())

    async def _respond_saga(self, request: Request, path: str) -> Response:
        """With a blocking database, this never suspends."""
        call = self._read(request, only_ask=False)
        if isinstance(call, Response):
            return call
        version, _, name = path.rpartition("/")
        step = self._sagas[version]._steps.get(name) if version in self._sagas else None
        if step is None or call.kind not in step._functions:
            return responses.missing_handler(call, path)
        flow = self._respond_step(call, step, path)
        if step._is_external and is_async_source(self._database):
            # A server may cancel the request when the node disconnects, but the effect goes on.
            return await asyncio.shield(spawn(flow))
        return await flow

    def _respond_saga_blocking(self, request: Request, path: str) -> Response:
        return finish(self._respond_saga(request, path))

    async def _respond_step(self, call: Call, step: Step[..., Any], path: str) -> Response:
        def work(db: Any, output: bytes | None) -> object:
            return self._run_in_hook(step, call, db, output)

        source = step._database or self._database
        try:
            if step._is_external:
                return responses.of_result(await self._run_external(call, source, step))
            return responses.of_result(await self._run_guarded(call, source, work, step._isolation))
        except InProgress:
            return responses.in_progress()
        except RetryLater as later:
            return responses.retry_later(call, path, later)
        except Exception as error:
            name = step._functions[call.kind].reported_name
            return responses.failed(call, path, error, self._describe_error, name)

    async def _run_external(self, call: Call, source: Any, step: Step[..., Any]) -> barrier.Settled:
        async def run(kind: Kind, output: bytes | None) -> bytes:
            function = step._functions[kind]
            # A provider would take an undo with the key of its do for a repeated request.
            own = call if kind == call.kind else replace(call, kind=kind, key="")
            async with contextlib.AsyncExitStack() as stack:
                if function.is_async and is_async_source(source):
                    watch = abandoned_threads.waited_for_after_error(_THREAD_WAIT_SECONDS_MAX)
                    await stack.enter_async_context(watch)
                return await run_outside_barrier(
                    function, source, lambda db: self._run_in_hook(step, own, db, output)
                )

        undo = functools.partial(run, "undo") if "undo" in step._functions else None
        lease = RowLease(call, source, self._new_scope)
        return await ExternalCall(call, lease, functools.partial(run, "do", None), undo).run()

    def _new_scope(self) -> contextlib.AbstractContextManager[object]:
        """The framework's context for work that shares no connection with the request."""
        return contextlib.nullcontext()

    async def _run_in_hook(
        self, step: Step[..., Any], call: Call, db: Any, output: bytes | None
    ) -> bytes:
        with around(self._around_call, call, step):
            return await self._run_function(step._functions[call.kind], call, db, output)

    async def _run_function(
        self, function: Function, call: Call, db: Any, output: bytes | None
    ) -> bytes:
        return await function.run(call, db, output)

    def _run(self, call: Call, work: Work | None) -> barrier.Settled:
        if is_async_source(self._database):
            raise TypeError(USE_ASYNC)
        return finish(self._run_async(call, None if work is None else blocking(work)))

    async def _run_async(self, call: Call, work: Work | None) -> barrier.Settled:
        async def run(db: Any, _: bytes | None) -> object:
            if work is None:
                return None
            with around(self._around_call, call):
                return await resolved(work(call, db))

        return await self._run_guarded(call, self._database, run)

    async def _run_guarded(
        self, call: Call, source: Any, work: GuardedWork, isolation: wire.Isolation | None = None
    ) -> barrier.Settled:
        return await run_behind_barrier(call, source, work, isolation)

    def _too_long(self) -> Response:
        detail = f"it has more than {self._body_bytes_max} bytes, or than the framework allows"
        cure = "Send less, or raise `body_bytes_max` of Steps."
        return responses.rejected(413, "body_too_long", "The body was not read.", detail, cure)

    def _read(self, request: Request, only_ask: bool) -> Call | Response:
        if len(request.body) > self._body_bytes_max:
            return self._too_long()
        try:
            if self._verifier:
                _verify(self._verifier, request)
            call = Call.from_headers(request.headers, request.body)
            if only_ask and call.kind != "ask":
                raise BadCall(f"the call is `{call.kind}`, and this route answers only `ask`")
        except BadSignature as bad:
            title = "The call is not signed."
            cure = "Give both sides the same signing secret and the right time."
            return responses.rejected(401, "bad_signature", title, str(bad), cure)
        except BadCall as bad:
            cure = "Let Handfast make the call; docs/reference/services.md lists its headers."
            return responses.rejected(400, "bad_call", "The headers are no call.", str(bad), cure)
        return call


def _verify(verifier: Verifier, request: Request) -> None:
    *others, last = request.sent_targets
    for target in others:
        with contextlib.suppress(BadSignature):
            return verifier.verify(request.method, target, request.headers, request.body)
    return verifier.verify(request.method, last, request.headers, request.body)
