"""Serves a request in the block of a called service, and marks the response for the caller."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from typing import Any, cast

from .. import json
from .._blocks.join_headers import JOINED, JOINED_CALL, NO_BRANCHES, check_method
from .._http import Response
from ..client import AsyncHandfast, Handfast
from ..errors import JoinRefused
from ..joining import AsyncJoined, Joined

_Mark = Callable[[Any], Any]


class _ErrorResponse(Exception):
    """Ends the block of a handler that has returned the response for an error."""


async def respond[R](
    hf: Handfast | AsyncHandfast,
    request: Any,
    handle: Callable[[Joined | AsyncJoined], Awaitable[R]],
    convert: Callable[[Response], R],
    mark_later: Callable[[_Mark], object],
) -> R:
    """Serves a request in a block. `R` is a framework's response, with status and headers.

    If a handler that has added nothing raises, `mark_later` gets a function, and sees to it that
    the framework's response to the exception passes through that.
    """
    try:
        check_method(request.method, request.headers)
        tx = hf.join(request.headers)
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
        # Django REST framework handles an exception inside the view, and may give it any status.
        has_failed = status >= 400 or getattr(response, "exception", None) is True
        await tx._run.exit(_ErrorResponse() if has_failed else None)
    except JoinRefused as refusal:
        kind = [("content-type", "application/problem+json")]
        return convert(Response(refusal.status, kind, json.dumps(refusal.problem).encode()))
    # The handler may have passed on the response of another service.
    if JOINED in response.headers:
        del response.headers[JOINED]
    if has_failed:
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
