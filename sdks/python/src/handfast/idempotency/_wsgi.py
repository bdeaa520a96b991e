"""The middleware for WSGI."""

from __future__ import annotations

import io
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from http.client import responses
from typing import TYPE_CHECKING, Any

from .._http import Response, of_wsgi
from .._io import block
from ._answers import NOT_STORED, with_length
from ._keys import Keys, broken, too_long
from ._rule import Rule
from ._run import Run, log
from ._user import UserId

if TYPE_CHECKING:
    from ..client import Handfast

Environ = dict[str, Any]
Start = Callable[..., Any]
App = Callable[[Environ, Start], Iterable[bytes]]


class WsgiMiddleware:
    """Runs each request with an `Idempotency-Key` once, and repeats its response.

    `service` separates the keys of services that share a node. The first rule that applies counts.

    Each caller has its own keys, so the middleware needs `user` or `caller`.
    `user(environ)` returns the id of the authenticated user, or `None` to leave that to `caller`,
    or else to the header `Authorization`. The id must be unique across tenants, as in `tenant/id`.
    The function must not read the body. `caller` is as in a `Rule`, for requests whose rule has
    none. The routes in `exempt`, such as `"POST /login"`, pass untouched.

    With `handle_errors`, it responds to a `LockHeld` or `Busy` that the application does not
    handle: with 409 or 429 if the rule lets the request run again, and else with `key_unknown`.
    """

    def __init__(
        self,
        app: App,
        hf: Handfast,
        service: str,
        rules: Sequence[Rule] = (),
        *,
        user: Callable[[Environ], UserId] | None = None,
        caller: Sequence[str] | None = None,
        exempt: Sequence[str] = (),
        handle_errors: bool = True,
    ) -> None:
        self._app = app
        self._keys = Keys(
            hf._link,
            service,
            rules,
            user=user,
            caller=caller,
            exempt=exempt,
            handle_errors=handle_errors,
        )

    def __call__(self, environ: Environ, start: Start) -> Iterable[bytes]:
        way = block(self._keys.way(of_wsgi(environ), environ))
        if way is None:
            return self._app(environ, start)
        if isinstance(way, Response):
            return _send(start, way)
        body = _read(way, environ)
        if isinstance(body, Response):
            return _send(start, body)
        run = block(self._keys.begin(way, of_wsgi(environ, body), environ))
        if isinstance(run, Response):
            return _send(start, run)
        environ.update({"wsgi.input": io.BytesIO(body), "handfast.run": run})
        environ["CONTENT_LENGTH"] = str(len(body))
        environ.pop("HTTP_TRANSFER_ENCODING", None)
        if run is None:
            return self._app(environ, lambda s, headers, *e: start(s, [*headers, NOT_STORED], *e))
        return self._record(way, run, environ, start)

    def _record(self, rule: Rule, run: Run, environ: Environ, start: Start) -> Iterable[bytes]:
        head, held = Response(500), bytearray()

        def started(status: str, headers: list[tuple[str, str]], exc_info: object = None) -> object:
            head.status, head.headers = int(status[:3]), list(headers)
            return held.extend

        parts = _parts(self._app, environ, started)
        try:
            for part in parts:
                held += part
                if len(held) > rule.response_bytes_max:
                    start(_line(head.status), [*head.headers, NOT_STORED])
                    return _Large(run, head, bytes(held), parts)
        except BaseException as error:
            run._unhandled_error = error
            if self._keys.handles_errors and (instead := run._response_to_unhandled()):
                return _complete(start, run, instead)
            response = block(run.break_off())
            if run.end == "retry" or not isinstance(error, Exception):
                raise
            log.exception("a request broke off; it is not known whether it was done")
            return _send(start, response)
        head.body = bytes(held)
        instead = run._response_to_unhandled() if self._keys.handles_errors else None
        return _complete(start, run, instead or head)


class _Large:
    """A response that is too large to store. Its last part follows the end of the run."""

    def __init__(self, run: Run, head: Response, held: bytes, parts: Iterator[bytes]) -> None:
        self._rest = self._pour(run, head, held, parts)

    def __iter__(self) -> Iterator[bytes]:
        return self

    def __next__(self) -> bytes:
        return next(self._rest)

    def close(self) -> None:
        # The caller may have hung up, and the run must reach its end.
        for _ in self._rest:
            pass

    @staticmethod
    def _pour(run: Run, head: Response, held: bytes, parts: Iterator[bytes]) -> Iterator[bytes]:
        try:
            for part in filter(None, parts):
                yield held
                held = part
        except BaseException:
            block(run.break_off())
            raise
        if block(run.complete(head, None)) is not None:
            raise RuntimeError("another run has taken over the request's idempotency key")
        yield held


def _parts(app: App, environ: Environ, start: Start) -> Generator[bytes]:
    parts = app(environ, start)
    try:
        # Not `yield from`, which would close them a second time.
        for part in parts:  # noqa: UP028
            yield part
    finally:
        if hasattr(parts, "close"):
            parts.close()


def _read(rule: Rule, environ: Environ) -> bytes | Response:
    """Reads a request to its end, so that a caller that hangs up before has begun nothing."""
    text, most = environ.get("CONTENT_LENGTH") or "", rule.request_bytes_max
    length = int(text) if text.isdecimal() else None
    if length is not None and length > most:
        return too_long(rule)
    # Without a length, only a server that ends the input can be read from.
    wanted = length or (most + 1 if environ.get("wsgi.input_terminated") else 0)
    body = bytearray()
    try:
        while len(body) < wanted and (part := environ["wsgi.input"].read(wanted - len(body))):
            body += part
    except OSError:
        return broken(rule)
    if len(body) > most:
        return too_long(rule)
    return broken(rule) if len(body) < (length or 0) else bytes(body)


def _line(status: int) -> str:
    return f"{status} {responses.get(status, 'Unknown')}"


def _complete(start: Start, run: Run, response: Response) -> list[bytes]:
    return _send(start, block(run.complete(response, response.body)) or response)


def _send(start: Start, response: Response) -> list[bytes]:
    start(_line(response.status), with_length(response))
    return [response.body]
