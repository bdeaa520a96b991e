"""The blocks: `with hf.transaction() as tx` and `with hf.outbox(…) as outbox`."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any, Self

from . import wire
from ._blocks.open_transaction import Open
from ._blocks.work import Work
from ._io import block
from .branches import Adds
from .outcome import Committed


class _Calls[W: Work]:
    _run: W

    def headers(self, method: str | None = None) -> dict[str, str]:
        """The headers with which one call lets another service join. Do not log them.

        With urllib, pass the HTTP `method`: its response does not show that a redirect has turned
        a POST into a GET.
        """
        return self._run.headers(method)

    def joined[R](self, response: R) -> R:
        """Notes which branches a called service has added, and returns `response`.

        It is the response of an HTTP client such as httpx or requests, or the headers of a success.
        The block commits only if each call has a response with `Handfast-Joined`.
        A success without that header raises at once.
        """
        self._run.joined(response)
        return response


class Joins[W: Work](_Calls[W]):
    """What the opener of a transaction and a called service both can do."""

    def join[D](self, resource: str, db: D, *, name: str | None = None) -> D:
        """Makes all further work of a session or connection a branch, and returns `db`.

        `db` is connected to the database of `resource`, and is not in a transaction yet.
        On PostgreSQL, a session of SQLAlchemy may have read already.
        The branch has the name of the resource, unless `name` is given.
        """
        block(self._run.join(name or resource, resource, db, is_async=False))
        return db


class AsyncJoins[W: Work](_Calls[W]):
    """`Joins` for asyncio."""

    def join[D](self, resource: str, db: D, *, name: str | None = None) -> Coroutine[Any, Any, D]:
        """As `Transaction.join`. If it is not awaited, writes raise and the transaction aborts."""
        return self._run.join_when_awaited(name or resource, resource, db)


class _Block:
    def __init__(self, run: Open) -> None:
        self._run = run

    @property
    def gid(self) -> str:
        """Known before the first request."""
        self._run.is_gid_known = True
        return self._run.gid

    @property
    def outcome(self) -> wire.Outcome:
        """What is known so far, also after the block has raised."""
        return self._run.outcome

    @property
    def result(self) -> Committed | None:
        """Outputs and rows, once the node has answered that the transaction has committed."""
        return self._run.result

    def _failed(self, error: Exception) -> None:
        self._run.fail(error)


class Outbox(_Block, Adds[Any]):
    """A local transaction, with deliveries that leave only if it commits."""

    def add(self, branch: wire.Branch) -> Any:
        """Adds a branch. A step or wait runs now and returns its output; all others at the end."""
        return block(self._run.add(branch))

    def __enter__(self) -> Self:
        block(self._run.enter())
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        block(self._run.exit(error))


class Transaction(Outbox, Joins[Open]):
    """An open transaction. It commits when the block ends, and aborts if the block raises."""


class AsyncOutbox(_Block, Adds[Coroutine[Any, Any, Any]]):
    """An `Outbox` for asyncio."""

    def add(self, branch: wire.Branch) -> Coroutine[Any, Any, Any]:
        """As `Outbox.add`."""
        return self._run.add_when_awaited(branch)

    async def __aenter__(self) -> Self:
        await self._run.enter()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._run.exit(error)


class AsyncTransaction(AsyncOutbox, AsyncJoins[Open]):
    """A `Transaction` for asyncio."""
