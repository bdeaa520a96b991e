"""What the handlers of all web frameworks share."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from . import barrier
from ._call import BadCall, Call
from ._db import resolved, transaction, transaction_async
from ._http import Request, Response, problem
from ._waiting import reply_of
from .errors import TooLate
from .signature import BadSignature, Secrets, Verifier

if TYPE_CHECKING:
    from .client import AsyncHandfast, Handfast

Work = Callable[[Call, Any], Any]

_PROBLEMS = {
    "late": ("late_call", "The call is too late.", "it came after its undo or cancel"),
    "missing": ("no_try", "There is nothing to confirm.", "no try of this branch was done"),
    "contradicted": (
        "contradicted",
        "The branch has ended the other way.",
        "confirm and cancel came for the same branch",
    ),
}


class BaseSteps:
    """Checks a call, runs its work behind the barrier in a new transaction, and commits."""

    def __init__(self, database: Any, *, secret: Secrets | Verifier | None) -> None:
        """`database` is an engine or session maker of SQLAlchemy, the alias of a Django database,
        a pool of psycopg, or a function that opens a connection.

        `secret` is the resource's signing secret. With `None`, anybody can call the handlers.
        """
        self._database = database
        self._verifier = (
            secret if secret is None or isinstance(secret, Verifier) else Verifier(secret)
        )

    def respond(self, request: Request, work: Work | None) -> Response:
        """Without `work`, only `ask` is answered. Errors of the work and the database pass."""
        call = self._read(request, work)
        if isinstance(call, Response):
            return call
        return _response(self._run(call, work))

    async def respond_async(self, request: Request, work: Work | None) -> Response:
        """As `respond`, for asyncio."""
        call = self._read(request, work)
        if isinstance(call, Response):
            return call
        return _response(await self._run_async(call, work))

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

    def _run(self, call: Call, work: Work | None) -> barrier.Settled:
        with transaction(self._database) as db:
            return barrier.run(call, db, lambda: work and work(call, db))

    async def _run_async(self, call: Call, work: Work | None) -> barrier.Settled:
        async with transaction_async(self._database) as db:
            return await barrier.run_async(call, db, lambda: resolved(work and work(call, db)))

    def _read(self, request: Request, work: Work | None) -> Call | Response:
        try:
            if self._verifier:
                self._verifier.verify(request.method, request.target, request.headers, request.body)
            call = Call.from_headers(request.headers, request.body)
            if work is None and call.kind != "ask":
                raise BadCall(f"the call is `{call.kind}`, and this route answers only `ask`")
        except BadSignature as bad:
            cure = "Give both sides the same signing secret and the right time."
            return problem(401, "bad_signature", "The call is not signed.", str(bad), cure)
        except BadCall as bad:
            cure = "Let Handfast make the call; docs/reference/services.md lists its headers."
            return problem(400, "bad_call", "The headers are no call.", str(bad), cure)
        return call


def _response(settled: barrier.Settled) -> Response:
    if settled.state in _PROBLEMS:
        response = problem(settled.status, *_PROBLEMS[settled.state], cure="")
    else:
        headers = [("content-type", "application/json")] if settled.body else []
        response = Response(settled.status, headers, settled.body)
    if response.status == 409:
        # Otherwise it could mean that an earlier attempt is still running.
        response.headers.append(("handfast-answer", "refused"))
    return response
