"""A run of a saga as its caller holds it: to wait for it, to signal it, and to cancel it."""

from __future__ import annotations

import math
from collections.abc import Coroutine
from typing import Any, cast, overload

from . import outcome, wire
from ._io import block, block_until_cancelled
from ._link.node_calls import Link, present
from .errors import BadRequest, TooLate
from .outcome import Committed, Started
from .saga import Step

__all__ = ["AsyncRun", "Run"]


class _Base(Started):
    """`transaction` is the run's state when this object was made."""

    __slots__ = ("_link",)
    _link: Link
    _may_be_absent = False

    def __init__(self, link: Link, transaction: wire.Transaction) -> None:
        super().__init__(transaction)
        self._link = link

    def __reduce__(self) -> tuple[Any, ...]:
        # Connections cannot cross processes, as in a task queue.
        return Started, (self.transaction,)

    async def _wait(self, timeout: float | None) -> Committed:
        within = math.inf if timeout is None else timeout
        return await outcome.wait(self._link, self.gid, within, may_be_absent=self._may_be_absent)

    async def _signal(self, name: str, data: Any) -> wire.Receipt:
        path, body = f"{outcome.path_of(self.gid)}:signal", present(name=name, data=data)
        return cast(wire.Receipt, await self._link.json("POST", path, body))

    async def _cancel(self, reason: str | None) -> None:
        path = f"{outcome.path_of(self.gid)}:abort"
        try:
            await self._link.json("POST", path, present(reason=reason))
        except BadRequest as error:
            if error.code == "wrong_state":
                raise TooLate(error.problem, error.status) from None
            raise


class Run(_Base):
    """A run that the node has. `hf.get_run(gid)` gives it again, also in another process."""

    def wait(self, timeout: float | None = None) -> Committed:
        """Waits for the commit, also while the node is down. Raises `Aborted` after an abort.

        Raises `Unknown` after `timeout` seconds, and the run goes on. A pause raises `Paused`.
        """
        return block_until_cancelled(self._wait(timeout))

    @overload
    def output[T](self, step: Step[..., Coroutine[Any, Any, T]]) -> T: ...
    @overload
    def output[T](self, step: Step[..., T]) -> T: ...
    @overload
    def output(self, step: str) -> Any: ...
    def output(self, step: Step[..., Any] | str) -> Any:
        """Waits for the commit, and returns the step's output as `Committed.output` does."""
        return self.wait().output(step)

    def signal(self, name: str, data: Any = None) -> wire.Receipt:
        """As `Handfast.signal`."""
        return block(self._signal(name, data))

    def cancel(self, reason: str | None = None) -> None:
        """Aborts the run: functions in workers are cancelled, and the steps are then undone.

        It is safe to repeat. Raises `TooLate` if the run has committed, or is past its point of
        no return.
        """
        block(self._cancel(reason))


class AsyncRun(_Base):
    """`Run` for asyncio."""

    async def wait(self, timeout: float | None = None) -> Committed:
        """As `Run.wait`."""
        return await self._wait(timeout)

    @overload
    async def output[T](self, step: Step[..., Coroutine[Any, Any, T]]) -> T: ...
    @overload
    async def output[T](self, step: Step[..., T]) -> T: ...
    @overload
    async def output(self, step: str) -> Any: ...
    async def output(self, step: Step[..., Any] | str) -> Any:
        """As `Run.output`."""
        return (await self.wait()).output(step)

    async def signal(self, name: str, data: Any = None) -> wire.Receipt:
        """As `Handfast.signal`."""
        return await self._signal(name, data)

    async def cancel(self, reason: str | None = None) -> None:
        """As `Run.cancel`."""
        await self._cancel(reason)
