"""The block of a called service: `with hf.join(request.headers) as tx`."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Coroutine
from typing import TYPE_CHECKING, Any, TypeVar, cast

from . import json, wire
from ._called import Called
from ._http import Response
from ._io import block
from ._tickets import JOINED, NO_BRANCHES, Headers
from .branches import Delivers
from .errors import JoinRefused
from .transaction import AsyncJoins, Joins

if TYPE_CHECKING:
    from .client import AsyncHandfast, Handfast

__all__ = ["AsyncJoined", "Joined"]

R = TypeVar("R")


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
    recover: Callable[[Exception], R | None] = lambda _: None,
) -> R:
    """Serves a request in a block. `R` is a framework's response, with status and headers.

    `recover` gets the exception of a handler that has added nothing. It returns the framework's
    response to it, or None; then it may see to it that `mark_declined` gets that response.
    """
    try:
        tx = hf.join(headers)
        await tx._run.enter()
        try:
            response: Any = await handle(tx)
            status = response.status_code or 200
        except BaseException as error:
            await tx._run.exit(error)
            can_recover = isinstance(error, Exception) and tx._run.is_empty
            if not can_recover or (recovered := recover(cast(Exception, error))) is None:
                raise
            return mark_declined(recovered)
        await tx._run.exit(_ErrorResponse() if status >= 400 else None)
    except JoinRefused as refusal:
        kind = [("content-type", "application/problem+json")]
        return convert(Response(refusal.status, kind, json.dumps(refusal.problem).encode()))
    # The handler may have passed on the response of another service.
    if JOINED in response.headers:
        del response.headers[JOINED]
    if status >= 400:
        return cast(R, mark_declined(response) if tx._run.is_empty else response)
    names = tx.response_headers[JOINED]
    # A redirect without work says that the work is to be asked for elsewhere.
    if status < 300 or names != NO_BRANCHES:
        response.headers[JOINED] = names
    return cast(R, response)


def mark_declined(response: R) -> R:
    """Lets the caller go on after the 4xx of a handler that has added nothing."""
    marked: Any = response
    if 400 <= getattr(marked, "status_code", 0) < 500:
        marked.headers[JOINED] = NO_BRANCHES
    return response
