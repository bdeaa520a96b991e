"""The block of a called service: `with hf.join(request.headers) as tx`."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine
from typing import Any

from . import wire
from ._blocks.called_service import Called
from ._io import block
from .branches import Delivers
from .transaction import AsyncJoins, Joins

__all__ = ["AsyncJoined", "Joined"]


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


def require_kind(function: Callable[..., object], is_async: bool) -> None:
    """A coroutine that nobody awaits would let a block end well without its work."""
    if inspect.iscoroutinefunction(function) != is_async:
        wanted, name = "async def" if is_async else "def", getattr(function, "__name__", "work")
        raise TypeError(f"`{name}` does not fit its client: write `{wanted}`")
