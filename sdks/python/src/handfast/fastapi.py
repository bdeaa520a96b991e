"""Handlers for Handfast's calls in FastAPI."""

from __future__ import annotations

import functools
import inspect
from annotationlib import Format, ForwardRef
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Any

import anyio.to_thread
from anyio.lowlevel import RunVar
from fastapi import APIRouter, BackgroundTasks, Depends, FastAPI, Request, Response
from fastapi.routing import APIRoute
from pydantic import BaseModel
from starlette.types import Message

from . import _http
from ._call import Call
from ._db.connection import is_async_source
from ._frameworks import lazy_values, retry_later, streamed_body
from ._frameworks.fastapi_joins import Background, mark_error_response, read_body, tasks_of
from ._frameworks.joined_request import respond
from ._http import declared_length, of_asgi
from ._io import block
from ._steps.handlers import STEPS_ATTRIBUTE, BaseSteps, Work
from .client import AsyncHandfast, Handfast
from .joining import require_kind
from .saga import Saga

__all__ = ["Steps", "handle_errors", "joins"]

Endpoint = Callable[..., Awaitable[Response]]
_Exchange = tuple[Request, Response, BackgroundTasks]

# The dependencies of an endpoint inherit it, also when they go on after their `yield`.
_serving: ContextVar[object] = ContextVar("handfast_request", default=None)
_thread_limiter: RunVar[anyio.CapacityLimiter] = RunVar("handfast_threads")


class Steps(BaseSteps):
    """Makes endpoints with the signature check, a transaction and the barrier."""

    def handler(self, work: Callable[..., object]) -> Endpoint:
        """Makes an endpoint of `work(call, db, ...)`. FastAPI fills in the further parameters.

        The work returns its response as a JSON value or a model, or raises `Refused`.
        It is `async def` if the database is asynchronous, and otherwise runs in a thread.
        """
        is_async = inspect.iscoroutinefunction(work)
        if is_async != is_async_source(self._database):
            wanted = "def" if is_async else "async def"
            raise TypeError(f"`{work.__name__}` does not fit its database: write `{wanted}`")

        async def endpoint(handfast_request: Request, **arguments: Any) -> Response:
            def run(call: Call, db: Any) -> object:
                return _plain(work(call, db, **arguments))

            async def run_async(call: Call, db: Any) -> object:
                running: Any = work(call, db, **arguments)
                return _plain(await running)

            return await self._endpoint(handfast_request, run_async if is_async else run)

        endpoint.__name__, endpoint.__doc__ = work.__name__, work.__doc__
        vars(endpoint)["__signature__"] = _signature(work)
        vars(endpoint)[STEPS_ATTRIBUTE] = self
        _limit_bodies_in_routes()
        return endpoint

    def mount(self, app: FastAPI | APIRouter, *sagas: Saga) -> None:
        """Serves the functions of these sagas, behind one route at their prefix.

        They are `async def` if the database is asynchronous, and otherwise run in a thread.
        """
        routes = [getattr(route, "name", None) for route in app.routes]
        for prefix, name in self._add_sagas(sagas, routes, can_await=True).items():
            route = app.post(f"{prefix}/{{rest:path}}", name=name, include_in_schema=False)
            route(self._saga_endpoint(prefix))

    def _saga_endpoint(self, prefix: str) -> Endpoint:
        async def endpoint(request: Request, rest: str) -> Response:
            if (body := await _body(request, self._body_bytes_max)) is None:
                return _response(self._too_long())
            read, path = of_asgi(request.scope, body), f"{prefix}/{rest}"
            if is_async_source(self._database):
                return _response(await self._respond_saga(read, path))
            return _response(await _in_thread(self._respond_saga_blocking, read, path))

        return endpoint

    async def ask(self, request: Request) -> Response:
        """The endpoint that tells Handfast whether an outbox's transaction has committed."""
        return await self._endpoint(request, None)

    async def _endpoint(self, request: Request, work: Work | None) -> Response:
        if (body := await _body(request, self._body_bytes_max)) is None:
            return _response(self._too_long())
        read = of_asgi(request.scope, body)
        if is_async_source(self._database):
            response = await self.respond_async(read, work)
        else:
            response = await _in_thread(self.respond, read, work)
        return _response(response)


async def _in_thread(respond: Callable[..., _http.Response], *arguments: Any) -> _http.Response:
    """Steps have their own threads, as endpoints that wait for sagas can hold all the others."""
    if (limiter := _thread_limiter.get(None)) is None:
        count = anyio.to_thread.current_default_thread_limiter().total_tokens
        _thread_limiter.set(limiter := anyio.CapacityLimiter(count))
    return await anyio.to_thread.run_sync(respond, *arguments, limiter=limiter)


@functools.cache
def _limit_bodies_in_routes() -> None:
    """For a body parameter, FastAPI reads the whole body before any dependency or endpoint runs.

    Only the route can come before that, and an endpoint cannot choose its route's class.
    The routes of other endpoints get the same handler as before.
    """
    original = APIRoute.get_route_handler

    @functools.wraps(original)
    def get_route_handler(route: APIRoute) -> Endpoint:
        handler = original(route)
        steps = getattr(route.endpoint, STEPS_ATTRIBUTE, None)
        if not isinstance(steps, Steps):
            return handler

        async def limited(request: Request) -> Response:
            if await _body(request, steps._body_bytes_max) is None:
                return _response(steps._too_long())
            return await handler(request)

        return limited

    APIRoute.get_route_handler = get_route_handler  # type: ignore[method-assign, assignment]


class _BodyTooLong(Exception):
    """Ends the reading of a body without a declared length."""


async def _body(request: Request, limit: int) -> bytes | None:
    """`None` if it is too long."""
    if (length := declared_length(request.headers)) is not None:
        return await request.body() if length <= limit else None
    receive, received = request.receive, 0

    async def receive_within_limit() -> Message:
        nonlocal received
        message = await receive()
        received += len(message.get("body", b""))
        if received > limit:
            raise _BodyTooLong
        return message

    # `body` keeps what it reads for the work, and the application's subclass may decode it.
    request._receive = receive_within_limit
    try:
        return await request.body()
    except _BodyTooLong:
        return None
    finally:
        request._receive = receive


def handle_errors(app: FastAPI) -> None:
    """Responds to `LockHeld` with 409, and to `Busy` with 429, so that a retry can work.

    Under an idempotency key, it does so only if the key's rule lets the request run again.
    """

    async def handle(request: Request, error: Exception) -> Response:
        return _response(retry_later.response_in(request.scope, error))

    for kind in retry_later.ERRORS:
        app.add_exception_handler(kind, handle)


def joins(hf: Handfast | AsyncHandfast) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """Runs an endpoint in its caller's transaction, which it gets as the parameter `tx`.

    The endpoint is `async def` with an `AsyncHandfast`, and `def` with a `Handfast`.
    """
    is_async = isinstance(hf, AsyncHandfast)

    def decorate(endpoint: Callable[..., Any]) -> Callable[..., Any]:
        require_kind(endpoint, is_async)

        async def joined(handfast_exchange: _Exchange, **arguments: Any) -> Any:
            return await _run_joined(
                hf, functools.partial(endpoint, **arguments), handfast_exchange
            )

        def blocking(**arguments: Any) -> Any:
            return block(joined(**arguments))

        # Not `functools.wraps`: FastAPI would look at the function behind `__wrapped__`.
        wrapper: Callable[..., Any] = joined if is_async else blocking
        wrapper.__name__, wrapper.__doc__ = endpoint.__name__, endpoint.__doc__
        vars(wrapper)["__signature__"] = _without_tx(endpoint)
        return wrapper

    return decorate


async def _run_joined(
    hf: Handfast | AsyncHandfast, endpoint: Callable[..., Any], exchange: _Exchange
) -> Any:
    request, defaults, tasks = exchange
    is_async, values = isinstance(hf, AsyncHandfast), []

    async def handle(tx: Any) -> Response:
        serving = _serving.get()
        tx._run.late_work.is_same_request = lambda: _serving.get() is serving
        value = endpoint(tx=tx)
        value = await value if is_async else value
        if isinstance(value, Response):
            response = value
            await read_body(response, is_async)
        else:
            # FastAPI makes the response later, with the status and headers of `defaults`.
            response = defaults
            value = streamed_body.read(value) if inspect.isgenerator(value) else value
            route_status = getattr(request.scope.get("route"), "status_code", None)
            if route_status and not defaults.status_code:
                defaults.status_code = route_status
            is_success = (defaults.status_code or 200) < 400
            values.append(lazy_values.read_all(value) if is_success else value)
        background = Background(tx, tasks if response is defaults else tasks_of(response, tasks))
        if (response.status_code or 200) < 400:
            await background.run_joined(is_async)
        background.mark_late()
        return response

    mark_later = functools.partial(mark_error_response, request)
    response = await respond(hf, request, handle, _response, mark_later)
    return values[0] if values and response is defaults else response


async def _exchange(request: Request, response: Response, tasks: BackgroundTasks) -> _Exchange:
    """A dependency, because FastAPI fills in only one parameter of each of these types."""
    _serving.set(object())
    return request, response, tasks


def _without_tx(endpoint: Callable[..., Any]) -> inspect.Signature:
    signature, keyword = _evaluated_signature(endpoint), inspect.Parameter.KEYWORD_ONLY
    if "tx" not in signature.parameters:
        raise TypeError(f"`{endpoint.__name__}` needs a parameter `tx`")
    kept = [one.replace(kind=keyword) for one in signature.parameters.values() if one.name != "tx"]
    exchange = inspect.Parameter("handfast_exchange", keyword, default=Depends(_exchange))
    return signature.replace(parameters=[exchange, *kept])


def _response(response: _http.Response) -> Response:
    return Response(response.body, response.status, dict(response.headers))


def _plain(answer: object) -> object:
    if isinstance(answer, BaseModel):
        return answer.model_dump_json(by_alias=True).encode()
    return answer


def _signature(work: Callable[..., object]) -> inspect.Signature:
    """What FastAPI sees: the request in the place of `call` and `db`."""
    keyword = inspect.Parameter.KEYWORD_ONLY
    further = list(_evaluated_signature(work).parameters.values())[2:]
    request = inspect.Parameter("handfast_request", keyword, annotation=Request)
    return inspect.Signature([request, *(each.replace(kind=keyword) for each in further)])


def _evaluated_signature(function: Callable[..., object]) -> inspect.Signature:
    """Evaluates the annotations, because FastAPI would look for their names in this module.

    A type that is imported only for type checkers stays a forward reference, as in FastAPI.
    """
    try:
        return inspect.signature(function, eval_str=True)
    except NameError:
        signature = inspect.signature(function, annotation_format=Format.FORWARDREF)
    names = getattr(inspect.unwrap(function), "__globals__", {})

    def evaluate(annotation: object) -> object:
        if not isinstance(annotation, str):
            return annotation
        return ForwardRef(annotation).evaluate(globals=names, format=Format.FORWARDREF)

    parameters = signature.parameters.values()
    return signature.replace(
        parameters=[one.replace(annotation=evaluate(one.annotation)) for one in parameters],
        return_annotation=evaluate(signature.return_annotation),
    )
