"""SQLAlchemy. A session commits its connections one by one, so only one of them may write."""

from __future__ import annotations

import contextlib
import weakref
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session, SessionTransaction, mapperlib

from .._db.connection import adapt, finish
from .._local.writes import needs_commit
from .insert import insert

_SEVERAL_CONNECTIONS = (
    "the session writes through another connection than that of the outbox table, so one could "
    "commit without the other: flush, and give `with_commit` the connection of your rows, as "
    '`session.connection(bind_arguments={"mapper": Order})`'
)
_INSERT = sa.insert(sa.table("handfast_outbox"))
_HAS_WRITTEN = "SELECT pg_current_xact_id_if_assigned() IS NOT NULL"

# For each session that may use several binds: its last transaction with a row.
_guards: weakref.WeakKeyDictionary[Session, _OtherWritesGuard] = weakref.WeakKeyDictionary()


def insert_through(db: Session | sa.Connection, request: str) -> None:
    """For asyncio, call it through `run_sync`."""
    connection = _connection_of(db) if isinstance(db, Session) else db
    transaction = connection.get_transaction()

    def has_ended() -> bool:
        return transaction is not None and not transaction.is_active

    finish(insert(adapt(connection), request, has_ended))


def _connection_of(session: Session) -> sa.Connection:
    # Rows are taken in the order of their numbers, so the number must follow the row locks.
    # A listener of a flush cannot begin another.
    if not session._flushing:
        session.flush()
    if not _routes(session) and not _binds(session):
        return session.connection()
    connection = session.connection(bind_arguments={"bind": _bind_of_flush(session, None, _INSERT)})
    transaction = session.get_transaction()
    if transaction is None or session.twophase:
        return connection
    others = {one for one, *_ in transaction._connections.values()} - {connection}
    if any(_may_have_written(session, one) for one in others):
        raise RuntimeError(_SEVERAL_CONNECTIONS)
    if session not in _guards:
        _guards[session] = _OtherWritesGuard(session)
    _guards[session].protect(transaction, connection, others)
    return connection


def _routes(session: Session) -> bool:
    return getattr(session.get_bind, "__func__", None) is not Session.get_bind


def _binds(session: Session) -> Any:
    # It is private in SQLAlchemy 2.0.
    return getattr(session, "binds", None) or getattr(session, "_Session__binds", None)


def _bind_of_flush(session: Session, mapper: Any, clause: Any = None) -> Any:
    """A routing session knows a write by `_flushing`, as SQLAlchemy's manual teaches."""
    was_flushing, session._flushing = session._flushing, True
    try:
        return session.get_bind(mapper, clause=clause)
    finally:
        session._flushing = was_flushing


def _may_have_written(session: Session, connection: sa.Connection) -> bool:
    if connection.dialect.name == "postgresql":
        return bool(connection.exec_driver_sql(_HAS_WRITTEN).scalar())
    # Other databases cannot tell. So only a bind to which no flush goes is known to be for reads.
    if not _routes(session):
        return True
    for registry in mapperlib._all_registries():
        for mapper in registry.mappers:
            # The session need not know the models of another part of the application.
            with contextlib.suppress(Exception):
                if _bind_of_flush(session, mapper).engine is connection.engine:
                    return True
    return False


class _OtherWritesGuard:
    """Refuses writes through a session's other connections, until the row's transaction ends."""

    def __init__(self, session: Session) -> None:
        # A transaction refers to its session, which must not be kept alive by `_guards`.
        self._transaction: weakref.ref[SessionTransaction] | None = None
        self._own: weakref.ref[sa.Connection] | None = None
        sa.event.listen(session, "after_begin", lambda _, __, other: self._watch(other))

    def protect(
        self, transaction: SessionTransaction, own: sa.Connection, others: set[sa.Connection]
    ) -> None:
        self._transaction, self._own = weakref.ref(transaction), weakref.ref(own)
        for other in others:
            self._watch(other)

    def _is_guarded(self, connection: sa.Connection) -> bool:
        transaction = self._transaction() if self._transaction else None
        if transaction is None or transaction.session.get_transaction() is not transaction:
            return False
        return self._own is None or self._own() is not connection

    def _watch(self, connection: sa.Connection) -> None:
        if self._is_guarded(connection):
            # SQLAlchemy adds the same listener only once.
            sa.event.listen(connection, "before_cursor_execute", self._refuse_write)

    def _refuse_write(self, connection: sa.Connection, _: Any, statement: str, *__: Any) -> None:
        is_mysql = connection.dialect.name in ("mysql", "mariadb")
        if self._is_guarded(connection) and needs_commit(statement, is_mysql=is_mysql):
            raise RuntimeError(_SEVERAL_CONNECTIONS)
