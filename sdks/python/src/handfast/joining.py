"""The block of a called service: `with hf.join(request.headers) as tx`."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Awaitable, Callable, Coroutine
from typing import TYPE_CHECKING, Any, TypeVar, cast

from . import json, wire
from ._blocks.called_service import Called
from ._blocks.join_headers import JOINED, JOINED_CALL, NO_BRANCHES, Headers
from ._http import Response
from ._io import block
from .branches import Delivers
from .errors import JoinRefused
from .transaction import AsyncJoins, Joins

if TYPE_CHECKING:
    from .client import AsyncHandfast, Handfast

__all__ = ["AsyncJoined", "Joined"]

R = TypeVar("R")
_Mark = Callable[[Any], Any]


class _Block:
    def __init__(self, run: Called) -> None:
        self._run = run

    @property
    def gid(self) -> str:
        """The caller's transaction."""
        return self._run.gid

    @property
    def response_headers(self) -> dict[str, str]:
        """The headers for a successful response. Raises until the block has prepared."""
        return self._run.response_headers()

    def _failed(self, error: Exception) -> None:
        self._run.fail(error)


class Joined(_Block, Joins[Called], Delivers[None]):
    """Work in another service's transaction. It prepares when the block ends, and cannot commit.

    If the block raises after it has added a branch, the whole transaction aborts.
    """

    def _add_branch(self, branch: wire.Branch) -> None:
        block(self._run.add(branch))

    def __enter__(self) -> Joined:
        block(self._run.enter())
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        block(self._run.exit(error))


class AsyncJoined(_Block, AsyncJoins[Called], Delivers[Coroutine[Any, Any, None]]):
    """`Joined` for asyncio."""

    def _add_branch(self, branch: wire.Branch) -> Coroutine[Any, Any, None]:
        return self._run.add_when_awaited(branch)

    async def __aenter__(self) -> AsyncJoined:
        await self._run.enter()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._run.exit(error)


class _ErrorResponse(Exception):
    """Ends the block of a handler that has returned a status of 400 or more."""


def require_kind(function: Callable[..., object], is_async: bool) -> None:
    """A coroutine that nobody awaits would let a block end well without its work."""
    if inspect.iscoroutinefunction(function) != is_async:
        wanted, name = "async def" if is_async else "def", getattr(function, "__name__", "work")
        raise TypeError(f"`{name}` does not fit its client: write `{wanted}`")


async def respond(
    hf: Handfast | AsyncHandfast,
    headers: Headers,
    handle: Callable[[Joined | AsyncJoined], Awaitable[R]],
    convert: Callable[[Response], R],
    mark_later: Callable[[_Mark], object],
) -> R:
    """Serves a request in a block. `R` is a framework's response, with status and headers.

    If a handler that has added nothing raises, `mark_later` gets a function, and sees to it that
    the framework's response to the exception passes through that.
    """
    try:
        tx = hf.join(headers)
        mark = functools.partial(_mark_declined, tx._run.call)
        await tx._run.enter()
        try:
            response: Any = await handle(tx)
            status = response.status_code or 200
        except BaseException as error:
            await tx._run.exit(error)
            if isinstance(error, Exception) and tx._run.is_empty:
                mark_later(mark)
            raise
        await tx._run.exit(_ErrorResponse() if status >= 400 else None)
    except JoinRefused as refusal:
        kind = [("content-type", "application/problem+json")]
        return convert(Response(refusal.status, kind, json.dumps(refusal.problem).encode()))
    # The handler may have passed on the response of another service.
    if JOINED in response.headers:
        del response.headers[JOINED]
    if status >= 400:
        return cast(R, mark(response) if tx._run.is_empty else response)
    names = tx.response_headers[JOINED]
    if names != NO_BRANCHES:
        response.headers[JOINED] = names
    # A redirect without work says that the work is to be asked for elsewhere.
    elif status < 300:
        _mark_empty(tx._run.call, response)
    return cast(R, response)


def _mark_declined(call: str, response: Any) -> Any:
    """Lets the caller go on after the 4xx of a handler that has added nothing."""
    if 400 <= getattr(response, "status_code", 0) < 500:
        _mark_empty(call, response)
    return response


def _mark_empty(call: str, response: Any) -> None:
    response.headers[JOINED], response.headers[JOINED_CALL] = NO_BRANCHES, call
