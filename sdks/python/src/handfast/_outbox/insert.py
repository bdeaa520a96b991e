"""Inserts a row only if the server finds a transaction open.

A driver's own state is that of an earlier response. Another task's rollback, or a deadlock, can end
the transaction before the statement arrives.
"""

from __future__ import annotations

from collections.abc import Callable

from .._db.connection import Db
from .._db.driver_errors import explain_missing_outbox, is_missing_savepoint, is_null_refused

NO_TRANSACTION = (
    "the connection commits each statement by itself, so the request would not wait for your "
    "commit: begin a transaction first, and await the call before the transaction ends"
)
ENDED = (
    "the transaction has ended, so the request cannot be part of it: await all tasks that use the "
    "connection inside the transaction, as `asyncio.TaskGroup` does"
)

_INTO = "INSERT INTO handfast_outbox (request)"
# A number, because psycopg returns a text as bytes if the encoding is SQL_ASCII.
_BEGAN = "(extract(epoch FROM transaction_timestamp()) * 1000000)::bigint"
# A transaction has an id only if an earlier statement has written, which proves that it is open.
_IF_WRITTEN = (
    f"WITH inserted AS ({_INTO} SELECT $1::text "
    "WHERE pg_current_xact_id_if_assigned() IS NOT NULL RETURNING 1) "
    f"SELECT count(*), {_BEGAN} FROM inserted"
)
_IF_SAME_TRANSACTION = f"{_INTO} SELECT $1::text WHERE {_BEGAN} = $2"
# The column refuses NULL in any `sql_mode`. `INSERT … SELECT` would lock the table's counter.
# Only MariaDB has `@@in_transaction`, and only it runs that kind of comment.
_IF_OPEN = f"{_INTO} VALUES (IF(@@autocommit = 0 /*M! OR @@in_transaction */, ?, NULL))"
# Without a transaction, MySQL forgets a savepoint at once.
_AFTER_SAVEPOINT = ["SAVEPOINT handfast_open", "RELEASE SAVEPOINT handfast_open"]


async def insert(db: Db, request: str, has_ended: Callable[[], bool] = lambda: False) -> None:
    """`has_ended` is for a library that knows the transaction in which the call has begun."""
    try:
        if db.dialect == "postgres":
            await _insert_in_postgres(db, request, has_ended)
        else:
            await _insert_in_mysql(db, request)
    except Exception as error:
        explain_missing_outbox(error)
        raise


async def _insert_in_postgres(db: Db, request: str, has_ended: Callable[[], bool]) -> None:
    [(count, began)] = (await db.run([_IF_WRITTEN], request)).rows
    if count:
        return
    # The driver may have begun a new transaction for that statement.
    if has_ended():
        raise RuntimeError(ENDED)
    # A transaction that has not written is open if a second statement runs in it too.
    if not (await db.run([_IF_SAME_TRANSACTION], request, began)).changed:
        raise RuntimeError(NO_TRANSACTION)


async def _insert_in_mysql(db: Db, request: str) -> None:
    driver = await db.driver()
    try:
        # Django has no connection before its first statement.
        if driver is None or not driver.get_autocommit() or "MariaDB" in driver.get_server_info():
            await db.run([_IF_OPEN], request)
        else:
            await db.run(_AFTER_SAVEPOINT)
            await db.run([f"{_INTO} VALUES (?)"], request)
    except Exception as error:
        if is_null_refused(error) or is_missing_savepoint(error):
            raise RuntimeError(NO_TRANSACTION) from None
        raise
