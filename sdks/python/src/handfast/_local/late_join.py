"""Decides whether a block can continue the transaction in which a SQLAlchemy session has read."""

from __future__ import annotations

from sqlalchemy import Connection
from sqlalchemy.orm import Session, SessionTransactionOrigin

from .._db.connection import _in_transaction
from .interface import IN_TESTS, in_use

_STATE = """SELECT txid_current_if_assigned() IS NOT NULL AS has_written,
current_setting('transaction_isolation')"""
_MOVE_WRITES = """Move the writes into the block, after the join, so that they commit with it:

    with hf.transaction() as tx:
        tx.join(resource, session)
        session.add(order)"""
_END_FIRST = """If it has written, move the writes into the block, after the join.
If it has only read, end it before the block, or use a new session:

    session.commit()  # with expire_on_commit=False, loaded objects keep their values
    with hf.transaction() as tx:
        tx.join(resource, session)"""


def has_work(session: Session) -> bool:
    return bool(session.new or session.dirty or session.deleted)


def has_explicit_transaction(session: Session) -> bool:
    """Whether some code has begun a transaction or a savepoint, and so expects to end it."""
    root = session.get_transaction()
    is_begun = root is not None and root.origin is not SessionTransactionOrigin.AUTOBEGIN
    # The guards of a block replace `close`.
    return is_begun or session.in_nested_transaction() or "close" in vars(session)


def require_adoptable(target: Session | Connection, bind: object, may_adopt: bool) -> None:
    """Raises `ValueError` otherwise. It neither commits nor rolls back."""
    if isinstance(target, Connection) or isinstance(bind, Connection):
        raise in_use(
            "move any writes into the block; after reads, call `commit()` or `rollback()` first, "
            f"or use a new session; {IN_TESTS}"
        )
    require_only_reads(target, may_adopt)


def require_only_reads(session: Session, may_adopt: bool, *, in_test: bool = False) -> None:
    """Raises `ValueError` unless the session has only made reads that a block can continue."""
    if has_work(session):
        raise in_use(f"the session has changed objects. {_MOVE_WRITES}")
    root = session.get_transaction()
    if root is None or not root.is_active or has_explicit_transaction(session):
        raise _end_first("it has failed, or belongs to `begin()`, a savepoint or another block")
    bind = session.get_bind()
    # In a test, SQLite stands for a database that may be PostgreSQL.
    can_join = bind.dialect.name == "postgresql" or (in_test and bind.dialect.name == "sqlite")
    if can_join:
        connection = session.connection()
        # No guard would see the writes on a connection that the session has already.
        if any(entry[0] is not connection for entry in root._connections.values()):
            raise _end_first("the session has used a second database")
        has_written, level = _state_of(connection)
        # The writes on a fixture's connection can be the test's own.
        if has_written and not isinstance(bind, Connection):
            raise in_use(f"it has written or locked rows. {_MOVE_WRITES}")
        if not level.startswith("read "):
            raise _end_first(f"at {level}, its snapshot precedes the block")
    if not may_adopt:
        raise _end_first("its reads came before this block's locks or snapshot")
    if not can_join:
        raise _end_first("only PostgreSQL can join after a first statement")


def _state_of(connection: Connection) -> tuple[bool, str]:
    """Whether the transaction is known to have written, and its isolation level."""
    if connection.dialect.name == "sqlite":
        driver = connection.connection.driver_connection
        # Unless the application sends its own `BEGIN`, sqlite3 begins only at a write.
        begins_at_write = (
            getattr(driver, "isolation_level", None) is not None
            and getattr(driver, "autocommit", None) is not False
        )
        return begins_at_write and bool(_in_transaction(driver)), "read committed"
    has_written, level = connection.exec_driver_sql(_STATE).one()
    return has_written, level


def _end_first(why: str) -> ValueError:
    return in_use(f"{why}. {_END_FIRST}")
