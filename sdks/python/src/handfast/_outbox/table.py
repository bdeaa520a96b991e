"""The statements on the outbox table, through the connection that the application has."""

from __future__ import annotations

import sys
from typing import Any

from .._db.connection import Db, adapt
from .._db.driver_errors import explain_missing_outbox
from .insert import insert
from .psycopg import SameTransaction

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
    if db.dialect == "sqlite":
        raise TypeError("the node drains no outbox table in SQLite: use PostgreSQL or MySQL")
    return db


async def add_row(db: Db, request: str) -> None:
    """Inserts in the transaction that is open on `db` now, or raises."""
    if "sqlalchemy" not in db.libraries:
        await insert(SameTransaction(db.connection) if "psycopg" in db.libraries else db, request)
        return
    from .sqlalchemy import insert_through

    if db.is_async:
        await db.connection.run_sync(insert_through, request)
    else:
        insert_through(db.connection, request)


async def select(db: Db) -> list[str]:
    try:
        return [request for (request,) in (await db.run([_SELECT])).rows]
    except Exception as error:
        explain_missing_outbox(error)
        raise
