"""The middleware for ASGI."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, MutableMapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from .._http import Response, of_asgi
from ._answers import NOT_STORED, with_length
from ._keys import Keys, broken, too_long
from ._rule import Rule
from ._run import Run
from ._user import UserId

if TYPE_CHECKING:
    from ..client import AsyncHandfast

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Message, Receive, Send], Awaitable[None]]


class AsgiMiddleware:
    """Runs each request with an `Idempotency-Key` once, and repeats its response.

    `service` separates the keys of services that share a node. The first rule that applies counts.

    Each caller has its own keys, so the middleware needs `user` or `caller`.
    `user(scope)` returns the id of the authenticated user, or `None` to leave that to `caller`,
    or else to the header `Authorization`. The id must be unique across tenants, as in `tenant/id`.
    The function must not read the body. `caller` is as in a `Rule`, for requests whose rule has
    none. The routes in `exempt`, such as `"POST /login"`, pass untouched.

    With `handle_errors`, it responds to a `LockHeld` or `Busy` that the application does not
    handle: with 409 or 429 if the rule lets the request run again, and else with `key_unknown`.
    """

    def __init__(
        self,
        app: App,
        hf: AsyncHandfast,
        service: str,
        rules: Sequence[Rule] = (),
        *,
        user: Callable[[Message], UserId | Awaitable[UserId]] | None = None,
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
        # A loop holds its tasks only weakly.
        self._tasks: set[asyncio.Task[None]] = set()

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        way = await self._keys.way(of_asgi(scope), scope) if scope["type"] == "http" else None
        if way is None:
            return await self._app(scope, receive, send)
        if isinstance(way, Response):
            return await _send(send, way)
        body = await _read(way, receive)
        if isinstance(body, Response):
            return await _send(send, body)
        # Some servers cancel a request whose caller hangs up. Its run must reach its end.
        task = asyncio.create_task(self._exchange(way, scope, body, send))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        await asyncio.shield(task)

    async def _exchange(self, rule: Rule, scope: Message, body: bytes, send: Send) -> None:
        run = await self._keys.begin(rule, of_asgi(scope, body), scope)
        if isinstance(run, Response):
            return await _send(send, run)
        recorder = _Recorder(rule, run, body, send, self._keys.handles_errors)
        # These extensions would send the body past the recorder.
        extensions = scope.get("extensions") or {}
        extensions = {n: v for n, v in extensions.items() if not n.startswith("http.response.")}
        scope = {**scope, "extensions": extensions, "handfast.run": run}
        try:
            await self._app(scope, recorder.receive, recorder.send)
        except Exception as error:
            if not await recorder.respond_to(error):
                raise
        finally:
            await recorder.close()


class _Recorder:
    """Holds a response back until it is stored. Of a large one, it holds back only the end."""

    def __init__(
        self, rule: Rule, run: Run | None, body: bytes, send: Send, handles_errors: bool
    ) -> None:
        self._most, self._run, self._send = rule.response_bytes_max, run, send
        self._handles_errors = handles_errors
        self._holds_500 = False
        self._request: bytes | None = body
        self._head, self._held = Response(500), bytearray()
        self._is_streaming = False
        self._ended = asyncio.Event()

    async def receive(self) -> Message:
        body, self._request = self._request, None
        if body is not None:
            return {"type": "http.request", "body": body, "more_body": False}
        await self._ended.wait()
        return {"type": "http.disconnect"}

    async def send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            headers = message.get("headers", ())
            pairs = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in headers]
            self._head = Response(message["status"], pairs)
            return
        self._held += message.get("body", b"")
        if not self._is_streaming and (len(self._held) > self._most or self._run is None):
            self._is_streaming = True
            await _start(self._send, self._head.status, [*self._head.headers, NOT_STORED])
        if message.get("more_body"):
            if self._is_streaming and len(self._held) > 1:
                part, self._held = bytes(self._held[:-1]), self._held[-1:]
                await _body(self._send, part, more=True)
        elif self._handles_errors and self._head.status == 500 and not self._is_streaming:
            # Starlette raises the exception only after it has sent the 500 for it.
            self._holds_500 = True
            self._ended.set()
        else:
            await self._end()

    async def respond_to(self, error: BaseException | None) -> bool:
        """Whether it has sent a response for the error."""
        if not self._handles_errors or self._run is None or self._is_streaming:
            return False
        self._run._unhandled_error = error
        if (response := self._run._response_to_unhandled()) is None:
            return False
        self._head, self._held = response, bytearray(response.body)
        await self._end()
        return True

    async def _end(self) -> None:
        run, self._run = self._run, None
        self._head.body = bytes(self._held)
        kept = None if self._is_streaming else self._head.body
        instead = await run.complete(self._head, kept) if run else None
        if not self._is_streaming:
            await _send(self._send, instead or self._head)
        elif instead is None:
            await _body(self._send, self._head.body, more=False)
        self._ended.set()

    async def close(self) -> None:
        if self._run is None:
            return
        if self._holds_500:
            if not await self.respond_to(self._run._unhandled_error):
                await self._end()
        else:
            response = await self._run.break_off()
            if self._run.end != "retry" and not self._is_streaming:
                await _send(self._send, response)


async def _read(rule: Rule, receive: Receive) -> bytes | Response:
    """Reads a request to its end, so that a caller that hangs up before has begun nothing."""
    body = bytearray()
    while True:
        message = await receive()
        if message["type"] != "http.request":
            return broken(rule)
        body += message.get("body", b"")
        if len(body) > rule.request_bytes_max:
            return too_long(rule)
        if not message.get("more_body"):
            return bytes(body)


async def _send(send: Send, response: Response) -> None:
    await _start(send, response.status, with_length(response))
    await _body(send, response.body, more=False)


async def _start(send: Send, status: int, headers: list[tuple[str, str]]) -> None:
    encoded = [(name.encode("latin-1"), value.encode("latin-1")) for name, value in headers]
    # A caller that has gone must not stop the application.
    with suppress(OSError):
        await send({"type": "http.response.start", "status": status, "headers": encoded})


async def _body(send: Send, body: bytes, *, more: bool) -> None:
    with suppress(OSError):
        await send({"type": "http.response.body", "body": body, "more_body": more})
