"""The blocks and steps around the running code, and the work that would escape them."""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from typing import Any, Protocol

from .watch import Misuse
from .writes import needs_commit


class Enclosing(Protocol):
    """A block, or a function behind the barrier."""

    @property
    def is_block(self) -> bool: ...

    @property
    def is_open(self) -> bool: ...

    def own_connections(self) -> Iterable[Any]:
        """Those in its transaction: the driver's, and perhaps a library's around it."""

    def before_other_write(self, address: object) -> None:
        """Raises if it allows no write to that database through another connection."""


# An entry is never removed at its end, because a framework may end a block in another context.
_entered: ContextVar[tuple[weakref.ref[Enclosing], ...]] = ContextVar(
    "handfast_enclosing", default=()
)


def enclosing() -> list[Enclosing]:
    """The innermost comes last."""
    return [one for entry in _entered.get() if (one := entry()) and one.is_open]


def note_entered(entered: Enclosing) -> None:
    _entered.set(tuple(map(weakref.ref, [*enclosing(), entered])))


@contextlib.contextmanager
def outside_transaction() -> Iterator[None]:
    """Marks work that is no part of the block or transaction step around it.

    Inside it, you can write through a connection that is not in the transaction, and start a saga
    through the client. That work stays after a rollback, and a retry repeats it. The transaction's
    own connections stay in the transaction. Write a plain `with`, also for asyncio.
    """
    token = _entered.set(())
    try:
        yield
    finally:
        _entered.reset(token)


def _identity(driver: Any) -> object:
    """A tracing library may have wrapped the connection that a cursor knows."""
    driver = getattr(driver, "__wrapped__", driver)
    return getattr(driver, "pgconn", driver)


def _has_connection(one: Enclosing, driver: Any) -> bool:
    wanted = _identity(driver)
    return any(_identity(own) is wanted for own in one.own_connections())


def is_enclosed(driver: Any) -> bool:
    """Whether the connection is in the transaction of an enclosing block or step."""
    return any(_has_connection(one, driver) for one in enclosing())


def _escaped_by(driver: Any) -> list[Enclosing]:
    """The blocks and steps that a write through this connection would escape."""
    around = enclosing()
    for at, one in enumerate(around):
        if _has_connection(one, driver):
            # A block commits by itself, so a retry of a step around it would write again.
            return [outer for outer in around[:at] if one.is_block and not outer.is_block]
    return around


def check_statement(
    driver: Any, sql: str, address: Callable[[], object], *, is_mysql: bool
) -> None:
    """Raises before a write that would take effect whatever becomes of the transaction."""
    escaped = _escaped_by(driver)
    if escaped and needs_commit(sql, is_mysql=is_mysql):
        for one in reversed(escaped):
            one.before_other_write(address())


def check_start(saga: str) -> None:
    if any(one.is_block for one in enclosing()):
        raise Misuse(
            f"the client would start `{saga}` at once, and the run would go on if the block rolls "
            "back: to start it with the commit, call `tx.start_saga` or use `with_commit`. To "
            "start it in any case, do that inside `with handfast.outside_transaction()`"
        )
