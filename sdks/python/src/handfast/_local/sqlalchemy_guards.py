"""Listeners that keep a SQLAlchemy session or connection inside its block's transaction."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from sqlalchemy import Connection, event
from sqlalchemy.orm import Session, SessionTransaction

from .watch import COMMITS, ENDED, Watch

_SECOND_DATABASE = "this session uses a second database: join one session for each"
_OTHER_LEVEL = (
    "the transaction has begun with another isolation level: "
    "bind the session to `engine.execution_options(isolation_level=...)`"
)

# The guards of the sessions that this task or thread has joined or closed.
_in_context: ContextVar[tuple[Guards, ...]] = ContextVar("handfast_guards", default=())


@event.listens_for(Session, "after_begin")
def _guard_successor(session: Session, _: SessionTransaction, connection: Connection) -> None:
    """After `scoped_session.remove()`, the same name stands for a new session."""
    for guards in _in_context.get():
        if guards.is_replaced_by(session, connection):
            guards.refuse_connection(connection, ENDED)


def _own_listeners(target: Any, name: str) -> deque[Any] | None:
    """The listeners of one session or connection; `None` if SQLAlchemy keeps them otherwise.

    With `event.listen` and `event.remove`, the guards cost more than a short transaction does.
    """
    if isinstance(target, Connection):
        if not hasattr(target, "_has_events"):
            return None
        target._has_events = True
    collection = getattr(target.dispatch, name).for_modify(target.dispatch)
    listeners = getattr(getattr(collection, "local", collection), "listeners", None)
    return listeners if isinstance(listeners, deque) else None


class Guards:
    """Makes every write outside the transaction raise, until `remove` is called."""

    def __init__(
        self, watch: Watch, connection: Connection, end_branch: Callable[[], None] | None = None
    ) -> None:
        self._watch, self._connection, self._end_branch = watch, connection, end_branch
        self._removals = contextlib.ExitStack()
        self._is_removed = self._is_flushing = self._is_used = False
        self._closed: Session | None = None
        self._released: SessionTransaction | None = None
        self._guard_statements(connection)
        self._listen(connection, "after_cursor_execute", self._after_statement)
        self._listen(connection, "rollback_savepoint", self._before_savepoint_rollback)
        self._listen(connection, "rollback", self._before_rollback)

    def add_session(self, session: Session) -> None:
        self._listen(session, "after_begin", self._after_begin)
        self._listen(session, "before_commit", self._before_commit)
        # A session sends `SAVEPOINT` only with the next statement, which may never come.
        self._listen(session, "after_transaction_create", self._after_create)
        self._listen(session, "after_commit", self._after_release)
        self._listen(session, "after_transaction_end", self._after_end)
        self._enter_context()
        close = session.close

        # No event tells a close from a rollback.
        def noted_close() -> None:
            self._closed = session
            self._enter_context()
            close()

        vars(session)["close"] = noted_close
        self._removals.callback(vars(session).pop, "close", None)
        self._accept_first_options(session)

    def _accept_first_options(self, session: Session) -> None:
        """A session ignores `execution_options` once it has a connection, and the SDK took one."""
        original = session.connection

        def connection(bind_arguments: Any = None, execution_options: Any = None) -> Connection:
            if self._is_used:
                return original(bind_arguments, execution_options)
            self._is_used, options = True, dict(execution_options or {})
            found, level = original(bind_arguments), options.pop("isolation_level", None)
            if level and level.replace("_", " ").upper() != found.get_isolation_level():
                raise self._watch.refuse(_OTHER_LEVEL)
            return found.execution_options(**options) if options else found

        vars(session)["connection"] = connection
        self._removals.callback(vars(session).pop, "connection", None)

    def run_before_commit(self, session: Session) -> None:
        """Runs the application's listeners, for the commit at the end of the block."""
        self._is_flushing = True
        try:
            session.dispatch.before_commit(session)
        finally:
            self._is_flushing = False

    def remove(self) -> None:
        self._closed, self._is_removed = None, True
        self._removals.close()

    def is_replaced_by(self, session: Session, connection: Connection) -> bool:
        is_alike = type(session) is type(self._closed) and session is not self._closed
        return is_alike and connection.engine is self._connection.engine

    def refuse_connection(self, connection: Connection, why: str) -> None:
        # The session keeps the connection although this raises, and would use it next time.
        if connection is not self._connection:
            self._guard_statements(connection)
        raise self._watch.refuse(why)

    def _enter_context(self) -> None:
        others = (one for one in _in_context.get() if one is not self and not one._is_removed)
        _in_context.set((*others, self))

    def _listen(self, target: object, name: str, listener: Callable[..., Any]) -> None:
        if (listeners := _own_listeners(target, name)) is not None:
            if listener not in listeners:
                listeners.append(listener)
                self._removals.callback(listeners.remove, listener)
        elif not event.contains(target, name, listener):
            event.listen(target, name, listener)
            self._removals.callback(event.remove, target, name, listener)

    def _guard_statements(self, connection: Connection) -> None:
        self._listen(connection, "before_cursor_execute", self._before_statement)
        self._listen(connection, "commit", self._before_connection_commit)

    def _before_statement(self, db: Connection, _: Any, sql: str, values: Any, *__: Any) -> Any:
        # Only a string with a backslash needs the driver, which takes several calls to find.
        self._watch.before_statement(sql, db.connection.driver_connection if "\\" in sql else None)
        return sql, values

    def _after_statement(self, _: Connection, __: Any, sql: str, *___: Any) -> None:
        self._is_used |= not self._watch.is_paused
        self._watch.after_statement(sql)

    def _before_savepoint_rollback(self, _: Connection, name: str, __: Any) -> None:
        # SQLAlchemy does not release it afterwards, and never uses it again.
        self._watch.end_savepoint(name, is_rolled_back=True)

    def _before_connection_commit(self, connection: Connection) -> None:
        # After a failed commit, SQLAlchemy would return the open transaction to its pool.
        connection.invalidate()
        raise self._watch.refuse(COMMITS)

    def _before_rollback(self, _: Connection) -> None:
        self._watch.refuse(ENDED)
        # MySQL refuses `ROLLBACK` in a branch, and that error would hide the one of a flush.
        if self._end_branch:
            self._end_branch()

    def _after_begin(self, _: Session, __: SessionTransaction, connection: Connection) -> None:
        if self._watch.refusal or connection is not self._connection:
            self.refuse_connection(connection, self._watch.refusal or _SECOND_DATABASE)

    def _before_commit(self, session: Session) -> None:
        if not (self._is_flushing or session.in_nested_transaction()):
            raise self._watch.refuse(COMMITS)

    def _after_create(self, _: Session, transaction: SessionTransaction) -> None:
        if transaction.nested:
            self._watch.begin_savepoint(transaction)

    def _after_release(self, session: Session) -> None:
        self._released = session.get_nested_transaction()

    def _after_end(self, _: Session, transaction: SessionTransaction) -> None:
        if transaction.nested:
            self._watch.end_savepoint(transaction, is_rolled_back=transaction is not self._released)
