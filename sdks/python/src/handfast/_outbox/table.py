"""The statements on the outbox table, through the connection that the application has."""

from __future__ import annotations

import sys
from typing import Any

from .._db.connection import Db, adapt
from .._db.driver_errors import explain_missing_outbox

_INSERT = {
    "postgres": "INSERT INTO handfast_outbox (request) VALUES ($1)",
    "mysql": "INSERT INTO handfast_outbox (request) VALUES (?)",
}
_SELECT = "SELECT request FROM handfast_outbox ORDER BY number"


def adapt_for_outbox(connection: Any) -> Db:
    """As `adapt`, but it takes Django's aliases, and only databases that the node can drain."""
    if isinstance(connection, str) and "django.db" in sys.modules:
        from django.db import connections

        connection = connections[connection]
    try:
        db = adapt(connection)
    except (TypeError, AttributeError) as error:
        raise TypeError(
            f"the outbox table cannot be reached through this {type(connection).__name__}: pass "
            "a session or connection of SQLAlchemy, a connection or alias of Django, or a "
            "connection of psycopg, PyMySQL or mysqlclient, to PostgreSQL, MariaDB or MySQL"
        ) from error
    if db.dialect not in _INSERT:
        raise TypeError("the node drains no outbox table in SQLite: use PostgreSQL or MySQL")
    return db


async def insert(db: Db, request: str) -> None:
    if await db.commits_each_statement():
        raise RuntimeError(
            "the connection commits each statement by itself, so the request would not wait for "
            "your commit: begin a transaction first"
        )
    # Rows are taken in the order of their numbers, so the number must follow the row locks.
    await db.flush()
    try:
        await db.run([_INSERT[db.dialect]], request)
    except Exception as error:
        explain_missing_outbox(error)
        raise


async def select(db: Db) -> list[str]:
    try:
        return [request for (request,) in (await db.run([_SELECT])).rows]
    except Exception as error:
        explain_missing_outbox(error)
        raise
