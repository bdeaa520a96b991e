"""The function that this thread or task runs behind the barrier, and its database."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncIterator, Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from .._db.connection import resolved
from .enclosing import note_entered
from .watch import Watch, caller

_PORTS = {"postgres": 5432, "mysql": 3306}
_OTHER_CONNECTION = (
    "the function writes through another session or connection, so a retry would repeat that write "
    "and a refusal would leave it: write through `db`, or make a scoped session the database as in "
    "`Steps(db.session)`. Put a write that is no part of the work inside "
    "`with handfast.outside_transaction()`"
)

_current: ContextVar[RunningStep | None] = ContextVar("handfast_step", default=None)


def address(kind: str, host: Any, port: Any, name: Any) -> object:
    """Is equal for two connections to one database. `None` for a database in memory."""
    if kind == "sqlite":
        return os.path.realpath(name) if name and name != ":memory:" else None
    is_local = not host or host in ("localhost", "127.0.0.1", "::1") or host.startswith("/")
    return kind, "" if is_local else host, int(port or _PORTS.get(kind, 0)), name


@dataclass
class RunningStep:
    """The guard of the function's library fills in `connection` and `address`."""

    watch: Watch
    driver: object
    """The driver's own connection, beneath the function's library."""
    allows_second_database: bool = False
    """Whether the function's own session may have further binds."""
    connection: object = None
    address: object = None
    db: object = None
    """The function's own session or connection."""
    scoped_sessions: set[object] = field(default_factory=set)
    watched: set[object] = field(default_factory=set)
    """The other sessions and connections that are checked when the function ends."""
    uncommitted: dict[object, Any] = field(default_factory=dict)
    """Those that have sent a write which they have not yet committed, each with its connection."""
    has_lost_write: bool = False
    has_failed: bool = False
    has_ended: bool = False
    checks: contextlib.AsyncExitStack = field(default_factory=contextlib.AsyncExitStack)

    is_block = False

    @property
    def is_open(self) -> bool:
        return not self.has_ended

    def own_connections(self) -> list[object]:
        return [self.driver]

    def before_other_write(self, address: object) -> None:
        if self.is_at(address):
            raise self.watch.refuse(_OTHER_CONNECTION)

    def is_at(self, other: object) -> bool:
        return other is not None and other == self.address

    def note_dropped_write(self) -> None:
        """An error that ends a `with` block has told the application of that already."""
        self.has_lost_write |= sys.exc_info()[0] is None

    def at_end(self, check: Callable[[], object]) -> None:
        """Skips the check if it comes from a task that outlasts the function, and may commit."""
        user = caller()

        async def run() -> None:
            if not isinstance(user, asyncio.Task) or user is caller() or user.done():
                await resolved(check())

        self.checks.push_async_callback(run)


def running_step() -> RunningStep | None:
    step = _current.get()
    # A task that the function has started keeps its context.
    return None if step is None or step.has_ended else step


@contextlib.asynccontextmanager
async def running(step: RunningStep) -> AsyncIterator[None]:
    token = _current.set(step)
    note_entered(step)
    try:
        yield
    finally:
        step.has_ended = True
        _current.reset(token)
        await step.checks.aclose()
