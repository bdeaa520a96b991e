"""Handlers for Handfast's calls in Flask."""

from __future__ import annotations

import functools
import io
from collections.abc import Callable, Generator, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from typing import Any

import flask
from werkzeug.exceptions import HTTPException, RequestEntityTooLarge

from ._blocks.late_work import LateWork
from ._frameworks import retry_later, streamed_body
from ._frameworks.joined_request import respond
from ._guesses.results import has_error_status
from ._http import Request, Response, declared_length, of_wsgi
from ._io import block
from ._local.watch import Misuse
from ._steps.handlers import STEPS_ATTRIBUTE, BaseSteps, Work
from ._waiting import own_steps
from .client import Handfast
from .joining import require_kind
from .saga import Saga

__all__ = ["Steps", "handle_errors", "joins"]

_LATE_WORK = "handfast.late_work"
_HAS_RESPONDED = "handfast.has_responded"


class Steps(BaseSteps):
    """Makes views with the signature check, a transaction and the barrier."""

    _app: flask.Flask

    def handler(self, work: Callable[..., object]) -> Callable[..., flask.Response]:
        """Makes a view of `work(call, db, **path_parameters)`.

        The work returns its response as a JSON value, or raises `Refused`.
        """

        @functools.wraps(work)
        def view(**arguments: Any) -> flask.Response:
            return self._view(lambda call, db: _without_status(work(call, db, **arguments)))

        vars(view)[STEPS_ATTRIBUTE] = self
        _add_route(self)
        return view

    def mount(self, app: flask.Flask, *sagas: Saga) -> None:
        """Serves the functions of these sagas, behind one route at their prefix."""

        def view(prefix: str, rest: str) -> flask.Response:
            return self._serve(lambda read: self._respond_saga_blocking(read, f"{prefix}/{rest}"))

        self._app = app
        _add_route(self)
        for prefix, name in self._add_sagas(sagas, [*app.view_functions]).items():
            route = functools.partial(view, prefix)
            app.add_url_rule(f"{prefix}/<path:rest>", name, route, methods=["POST"])

    def ask(self) -> flask.Response:
        """The view that tells Handfast whether an outbox's transaction has committed."""
        return self._view(None)

    def _view(self, work: Work | None) -> flask.Response:
        return self._serve(lambda read: self.respond(read, work))

    def _serve(self, respond: Callable[[Request], Response]) -> flask.Response:
        body = _body(self._body_bytes_max)
        if body is None:
            return _response(self._too_long())
        return _response(respond(of_wsgi(flask.request.environ, body)))

    def _is_in_request(self) -> bool:
        # A background job with a copy of the request's context holds no thread of the server.
        return flask.has_request_context() and _HAS_RESPONDED not in flask.request.environ

    def _has_handler(self, method: str, path: str) -> bool:
        app = flask.current_app
        try:
            endpoint, _ = app.url_map.bind("").match(path, method)
        except HTTPException:
            return False
        return getattr(app.view_functions.get(endpoint), STEPS_ATTRIBUTE, None) is self

    def _new_scope(self) -> AbstractContextManager[object]:
        return (flask.current_app if flask.has_app_context() else self._app).app_context()


def _add_route(steps: Steps) -> None:
    own_steps.add_route(steps)
    # Before version 2.3, Flask has signals only if blinker is installed.
    with suppress(RuntimeError):
        flask.request_finished.connect(_note_response)


def _note_response(_: flask.Flask, response: flask.Response, **__: object) -> None:
    if not response.is_streamed:
        flask.request.environ[_HAS_RESPONDED] = True


def _without_status(answer: object) -> object:
    """Flask's `return {"error": ...}, 409` would count as done, with a list as its output."""
    match answer:
        case [dict() | list() | str() | None, *_] if has_error_status(answer):
            cure = "raise `Refused` or any other error, or return a list if this is an output"
            raise Misuse(f"a handler cannot return a status: {cure}")
    return answer


def _body(limit: int) -> bytes | None:
    """`None` if it is too long."""
    request, body = flask.request, bytearray()
    try:
        length = declared_length(request.headers)
        if length is None:
            while len(body) <= limit and (chunk := request.stream.read(1 << 16)):
                body += chunk
            # The work may read `flask.request` too.
            request.stream, length = io.BytesIO(body), len(body)
        return request.get_data() if length <= limit else None
    except RequestEntityTooLarge:
        return None


def handle_errors(app: flask.Flask) -> None:
    """Responds to `LockHeld` with 409, and to `Busy` with 429, so that a retry can work.

    Under an idempotency key, it does so only if the key's rule lets the request run again.
    """

    def handle(error: Exception) -> flask.Response:
        return _response(retry_later.response_in(flask.request.environ, error))

    for kind in retry_later.ERRORS:
        app.register_error_handler(kind, handle)


def joins(hf: Handfast) -> Callable[[Callable[..., Any]], Callable[..., flask.Response]]:
    """Runs a view in its caller's transaction, which it gets as the keyword `tx`."""

    def decorate(view: Callable[..., Any]) -> Callable[..., flask.Response]:
        require_kind(view, is_async=False)

        @functools.wraps(view)
        def joined(*args: Any, **arguments: Any) -> flask.Response:
            async def handle(tx: Any) -> flask.Response:
                with _watching_callbacks(tx._run.late_work):
                    response = flask.make_response(view(*args, tx=tx, **arguments))
                    _read_body(response)
                # The callbacks of `call_on_close` are work after the response.
                vars(response)["close"] = tx._run.late_work.running()(response.close)
                return response

            return block(respond(hf, flask.request, handle, _response, flask.after_this_request))

        return joined

    return decorate


@contextmanager
def _watching_callbacks(late_work: LateWork) -> Iterator[None]:
    """What the view gives to `after_this_request` is late work, unless its response is an error."""

    def note(is_running: bool, response: Any) -> Any:
        # After a callback has raised, Flask runs them all again for its 500.
        is_guarded = late_work.runs_callbacks or response.status_code < 400
        late_work.runs_callbacks = is_running and is_guarded
        return response

    flask.request.environ[_LATE_WORK] = late_work
    late_work.is_same_request = lambda: (
        flask.has_request_context() and flask.request.environ.get(_LATE_WORK) is late_work
    )
    flask.after_this_request(functools.partial(note, True))
    try:
        yield
    finally:
        flask.after_this_request(functools.partial(note, False))


def _read_body(response: flask.Response) -> None:
    """A file writes nothing, so it stays a stream."""
    body = response.response
    is_file = response.direct_passthrough and not isinstance(body, Generator)
    if response.is_streamed and not is_file:
        try:
            response.response = streamed_body.read(body)
        finally:
            getattr(body, "close", lambda: None)()


def _response(response: Response) -> flask.Response:
    return flask.Response(response.body, response.status, response.headers)
