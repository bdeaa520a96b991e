"""Chooses the isolation level of one new transaction, and leaves none in a pool's connection."""

from __future__ import annotations

from .. import wire
from .connection import Db, resolved


async def set_by_session(db: Db, level: wire.Isolation) -> bool:
    """Whether `db` is a session, whose listeners may send a query as soon as it connects."""
    if db.dialect == "sqlite" or not hasattr(db.connection, "get_bind"):
        return False
    await resolved(db.connection.connection(execution_options={"isolation_level": _sql(level)}))
    return True


async def set_by_statement(db: Db, level: wire.Isolation) -> None:
    """The database refuses it after the transaction's first query."""
    # SQLite's transactions are always serializable.
    if db.dialect != "sqlite":
        await db.run([f"SET TRANSACTION ISOLATION LEVEL {_sql(level)}"])


def _sql(level: wire.Isolation) -> str:
    return level.replace("_", " ").upper()
