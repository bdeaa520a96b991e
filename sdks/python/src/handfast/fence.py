"""Fences keep the writes of earlier holders of a lock out of a database."""

from __future__ import annotations

from typing import Any, Protocol

from ._call import Fence
from ._db.connection import Db, adapt, adapt_blocking, finish
from ._db.sql import FENCE
from ._db.tables import create_table

__all__ = ["Fence", "FencedOff", "guard", "guard_async", "install", "install_async"]

# The constraint that an older token violates. All databases name it in their errors.
_CONSTRAINT = "handfast_fenced_off"


class _Held(Protocol):
    @property
    def fence(self) -> Fence: ...


class FencedOff(Exception):
    """The database has seen a newer token: another holder has worked there since.

    Roll back, and do not repeat the write. Acquire the lock again, read, and decide anew.
    """

    def __init__(self, fence: Fence) -> None:
        super().__init__(fence)
        self.fence = fence

    def __str__(self) -> str:
        lock, token = self.fence
        return f"the lock `{lock}` was lost: the database has seen a newer token than {token}"


def install(db: Any) -> None:
    """Creates the table of fences, unless it exists. The caller commits."""
    finish(_install(adapt_blocking(db)))


async def install_async(db: Any) -> None:
    """As `install`, for asyncio."""
    await _install(adapt(db))


def guard(held: Fence | _Held, db: Any) -> None:
    """Lets the open transaction go on, or raises `FencedOff`.

    Call it before the transaction reads what it will write. It waits while another transaction
    with the same lock is open.
    """
    finish(_guard(held, adapt_blocking(db)))


async def guard_async(held: Fence | _Held, db: Any) -> None:
    """As `guard`, for asyncio."""
    await _guard(held, adapt(db))


async def _install(db: Db) -> None:
    await create_table(db, FENCE)


async def _guard(held: Fence | _Held, db: Db) -> None:
    fence = held if isinstance(held, Fence) else held.fence
    again = [fence.token] if db.dialect == "mysql" else []
    try:
        await db.run(FENCE[db.dialect]["guard"], fence.lock, fence.token, *again)
    except Exception as error:
        if _CONSTRAINT in str(getattr(error, "orig", error)):
            raise FencedOff(fence) from error
        raise
    await db.require_transaction()
