"""Decides whether a block can continue the transaction in which a SQLAlchemy session has read."""

from __future__ import annotations

from sqlalchemy import Connection
from sqlalchemy.orm import Session, SessionTransactionOrigin

from .interface import IN_TESTS, in_use

_STATE = """SELECT txid_current_if_assigned() IS NOT NULL AS has_written,
current_setting('transaction_isolation')"""
_END_FIRST = """End that transaction before the block, or use a new session:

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
        raise in_use(f"call `commit()` or `rollback()` first, or use a new session; {IN_TESTS}")
    if why := _obstacle(target, may_adopt):
        raise in_use(f"{why}. {_END_FIRST}")


def _obstacle(session: Session, may_adopt: bool) -> str | None:
    if not may_adopt:
        return "its reads came before this block's locks or snapshot"
    if session.get_bind().dialect.name != "postgresql":
        return "only PostgreSQL can join after a first statement"
    root = session.get_transaction()
    if root is None or not root.is_active or has_explicit_transaction(session):
        return "it has failed, or belongs to `begin()`, a savepoint or another block"
    if has_work(session):
        return "the session has changed objects"
    connection = session.connection()
    # No guard would see the writes on a connection that the session has already.
    if any(entry[0] is not connection for entry in root._connections.values()):
        return "the session has used a second database"
    has_written, level = connection.exec_driver_sql(_STATE).one()
    if has_written:
        return "it has written or locked rows"
    return None if level.startswith("read ") else f"at {level}, its snapshot precedes the block"
