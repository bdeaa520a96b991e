"""The function that this thread or task runs behind the barrier, and its database."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from .watch import Watch
from .writes import may_write

OTHER_CONNECTION = (
    "the function writes through another session or connection, which is not in its transaction: "
    "write through `db`, give a scoped session to `Steps` as in `Steps(db.session)`, "
    "or make the step external"
)
_PORTS = {"postgres": 5432, "mysql": 3306}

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
    connection: object = None
    address: object = None
    checks: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    """Run when the function ends."""
    sessions: set[object] = field(default_factory=set)
    """The sessions of an ORM that the function has used."""
    has_ended: bool = False

    def is_at(self, other: object) -> bool:
        return other is not None and other == self.address

    def refuse_write(self, connection: object, sql: str, *, is_mysql: bool) -> None:
        """For a statement to the step's database. Other connections may still read."""
        if connection is not self.connection and may_write(sql, is_mysql=is_mysql):
            raise self.watch.refuse(OTHER_CONNECTION)


def running_step() -> RunningStep | None:
    step = _current.get()
    # A task that the function has started keeps its context.
    return None if step is None or step.has_ended else step


@contextlib.contextmanager
def running(step: RunningStep) -> Iterator[None]:
    token = _current.set(step)
    try:
        yield
    finally:
        step.has_ended = True
        _current.reset(token)
        step.checks.close()
