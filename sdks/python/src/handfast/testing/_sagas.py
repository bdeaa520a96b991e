"""Runs sagas in code against a real node, with steps that fail and time that is skipped."""

from __future__ import annotations

import asyncio
import copy
import math
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Unpack

from .. import wire
from .._call import Call
from .._db.connection import finish, is_async_source, release
from .._fields import durations
from .._http import Request, Response
from .._sagas.functions import Function
from .._steps.handlers import BaseSteps
from ..client import Handfast
from ..errors import BadRequest, NotFound
from ..saga import Saga, Step
from ..worker import Options
from ._node import Node

_ENDED = ("committed", "aborted", "mixed")
# How long a run may take to come from an outbox table.
_APPEAR_WITHIN_SECONDS = 10


@dataclass
class _Failure:
    error: Exception
    times: float
    is_after_work: bool


def _name_of(function: Function) -> str:
    return getattr(function.work, "__name__", function.name)


class _FailingFunctions:
    def __init__(self) -> None:
        self.failures: dict[Function, _Failure] = {}
        self.calls: list[str] = []

    async def run(self, function: Function, call: Call, db: Any, output: bytes | None) -> bytes:
        self.calls.append(_name_of(function))
        failure = self.failures.get(function)
        if failure is None or failure.times <= 0:
            return await function.run(call, db, output)
        failure.times -= 1
        if failure.is_after_work:
            await function.run(call, db, output)
        raise failure.error


class _Route:
    def __init__(self, steps: BaseSteps, functions: _FailingFunctions) -> None:
        # A copy responds as the framework's own class does.
        self.steps = copy.copy(steps)
        vars(self.steps).update(_verifier=None, _run_function=functions.run)
        self.is_async = is_async_source(steps._database)

    def serve(self, stack: ExitStack, loop: asyncio.AbstractEventLoop | None) -> dict[str, str]:
        """Returns the node's resources for it."""

        def respond(request: Request) -> Response:
            flow = self.steps._respond_saga(request, request.path)
            if loop and self.is_async:
                return asyncio.run_coroutine_threadsafe(flow, loop).result()
            try:
                with self.steps._new_scope():
                    return finish(flow)
            finally:
                release(self.steps._database)

        address = f"service+{_start_server(stack, respond)}"
        return {saga.resource: address for saga in self.steps._sagas.values()}


class SagaTest:
    """Serves sagas on a node of its own: in workers, or as they are mounted with `Steps`.

    `hf` is a client of that node. `calls` has the names of the functions that were called.
    `resources` and `settings` are those of `Node`, and further keywords those of `hf.worker`.
    """

    def __init__(
        self,
        steps: BaseSteps | Saga | Sequence[BaseSteps | Saga],
        resources: Mapping[str, str] | None = None,
        settings: Mapping[str, object] | None = None,
        *,
        edition: int | None = None,
        **options: Unpack[Options],
    ) -> None:
        served = steps if isinstance(steps, Sequence) else [steps]
        in_workers = [one for one in served if isinstance(one, Saga)]
        self._functions = _FailingFunctions()
        self.calls = self._functions.calls
        routes = [_Route(one, self._functions) for one in served if not isinstance(one, Saga)]
        self._sagas = [*in_workers, *(saga for one in routes for saga in one.steps._sagas.values())]
        self._reads_outbox = any(
            key.endswith(".outbox") and value in (True, "true")
            for key, value in (settings or {}).items()
        )
        teams = sorted({saga.resource for saga in in_workers})
        addresses = {**(resources or {}), **dict.fromkeys(teams, "worker:")}
        with ExitStack() as stack:
            loop = _start_loop(stack) if any(route.is_async for route in routes) else None
            for route in routes:
                addresses |= route.serve(stack, loop)
            self.node: Node = stack.enter_context(Node(addresses, settings))
            self.hf = stack.enter_context(Handfast(self.node.url, edition=edition))
            for route in routes:
                route.steps.register(self.hf)
            options.setdefault("grace", 0)
            for team in teams:
                own = [saga for saga in in_workers if saga.resource == team]
                worker = self.hf.worker(*own, **options)
                worker._functions.run_function = self._functions.run
                stack.enter_context(worker)
            self._stack = stack.pop_all()

    def fail(
        self,
        function: Callable[..., Any] | str,
        error: Exception,
        *,
        times: int | None = None,
        after_work: bool = False,
    ) -> None:
        """Makes a step, undo or delivery raise `error`: always, or so many `times`.

        `function` is the function, or its name as in `calls`, which stands for all of that name.
        `Refused` refuses, `RetryLater` makes a wait that `settle` skips, and any other error is an
        unknown result. With `after_work`, the function runs first, so that its outside effects
        happen.
        """
        work = function._functions["do"].work if isinstance(function, Step) else function
        steps = [step for saga in self._sagas for step in saga._steps.values()]
        served = [one for step in steps for one in step._functions.values()]
        found = [one for one in served if one.work is work or _name_of(one) == work]
        if not found:
            names = ", ".join(sorted({*map(_name_of, served)}))
            raise ValueError(f"{function!r} is no function of a served saga: use one of {names}")
        failure = _Failure(error, math.inf if times is None else times, after_work)
        self._functions.failures.update(dict.fromkeys(found, failure))

    def settle(self, gid: str, timeout: float = 60) -> wire.Transaction:
        """Returns the run once it has ended, is stuck, or only waits. Skips the delays of retries.

        That moves the clock by seconds, or by minutes if an undo or delivery keeps failing.
        A queued run only waits if its `delay` lasts, or if the run before it settles without
        ending; in a saga with a `queue`, all runs that have begun must. If the node reads an outbox
        table, this first waits for up to 10 s until the run appears. The undos of the run's unused
        signals are settled too.
        """
        end = time.monotonic() + timeout
        if self._reads_outbox:
            self._wait_until_known(gid, min(timeout, _APPEAR_WITHIN_SECONDS))
        run = self._settle(gid, end)
        # Not by prefix, because the node shortens a long gid.
        for line in self.hf.list_runs(labels={"for": gid}, state="open"):
            if ":unused-" in line["gid"]:
                self._settle(line["gid"], end)
        return run

    def _wait_until_known(self, gid: str, timeout: float) -> None:
        end = time.monotonic() + timeout
        while time.monotonic() < end:
            with suppress(NotFound):
                self.hf.get(gid)
                return
            time.sleep(0.005)

    def _settle(self, gid: str, end: float) -> wire.Transaction:
        while time.monotonic() < end:
            run = self.hf.get(gid)
            if run["state"] in _ENDED or run.get("stuck"):
                return run
            if run.get("waiting") and self._only_waits(gid):
                return run
            if (queued := run.get("queued")) and self._stays_queued(run, end):
                latest = self.hf.get(gid)
                if latest.get("queued") == queued:
                    return latest
            if due := [ms for one in run["branches"] if (ms := one.get("next_attempt_at_ms"))]:
                self.node.advance(max(min(due) / 1000 - self.node.advance(0).timestamp(), 0))
            time.sleep(0.005)
        raise TimeoutError(f"`{gid}` is still at work")

    def _stays_queued(self, run: wire.Transaction, end: float) -> bool:
        queued = run["queued"]
        if self._is_held_or_delayed(queued):
            return True
        if "behind" not in queued or not self._stays_open(queued["behind"], end):
            return False
        return "key" not in queued or self._slots_stay_taken(run["saga"], queued["key"], end)

    def _is_held_or_delayed(self, queued: wire.QueuedRun) -> bool:
        now_ms = self.node.advance(0).timestamp() * 1000
        return queued.get("on_hold", False) or queued.get("delayed_until_ms", 0) > now_ms

    def _slots_stay_taken(self, saga: str, key: str, end: float) -> bool:
        """The node names only one run with a slot, and shows no key of a run that has begun."""
        for line in self.hf.list_runs(saga=saga.partition("@")[0], state="open"):
            if "queued" in line and line["queued"].get("key") != key:
                continue
            if queued := self.hf.get(line["gid"]).get("queued"):
                # A run that is behind nobody is about to begin.
                if "behind" not in queued and not self._is_held_or_delayed(queued):
                    return False
            elif not self._stays_open(line["gid"], end):
                return False
        return True

    def _stays_open(self, gid: str, end: float) -> bool:
        try:
            return self._settle(gid, end)["state"] not in _ENDED
        except NotFound, BadRequest:
            # The lock's holder is the owner of a lease.
            return True

    def _only_waits(self, gid: str) -> bool:
        query = {"prefix": gid, "waiting": "true", "limit": 500}
        page: wire.TransactionPage = finish(
            self.hf._link.json("GET", "/v1/transactions", query=query)
        )
        return any(run["gid"] == gid for run in page["transactions"])

    def advance(self, by: float | timedelta | str) -> None:
        """Skips seconds, or a time such as `"3d"`. A wait counts only from when it has begun."""
        if isinstance(by, str):
            if (ms := durations.parsed_ms(by)) is None:
                raise ValueError(f"`{by}` is no duration, such as 3d or 1h30m")
            by = ms / 1000
        self.node.advance(by)

    def close(self) -> None:
        """Stops the node, the workers and the server."""
        self._stack.close()

    def __enter__(self) -> SagaTest:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _start_loop(stack: ExitStack) -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    stack.callback(loop.close)
    stack.callback(thread.join)
    stack.callback(loop.call_soon_threadsafe, loop.stop)
    return loop


def _start_server(stack: ExitStack, respond: Callable[[Request], Response]) -> str:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            headers = [(name.lower(), value) for name, value in self.headers.items()]
            response = respond(Request("POST", self.path, headers, body))
            self.send_response_only(response.status)
            for name, value in [*response.headers, ("content-length", str(len(response.body)))]:
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.body)

    class Server(ThreadingHTTPServer):
        request_queue_size = 128

    server = stack.enter_context(Server(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
    stack.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}"
