"""Guards for a function behind the barrier: on its own session or connection, and on all others.

Inside `outside_transaction`, or in another database, a function may write through a session or
connection of its own. But a change that it never commits is lost.
"""

from __future__ import annotations

import contextlib
import functools
import weakref
from collections.abc import Iterator
from typing import Any

from sqlalchemy import Connection, Engine, event, inspect
from sqlalchemy.engine import ExceptionContext
from sqlalchemy.exc import UnboundExecutionError
from sqlalchemy.orm import ORMExecuteState, Session, SessionTransaction
from sqlalchemy.util import ScopedRegistry, ThreadLocalRegistry, greenlet_spawn

from .._db.connection import _in_transaction
from .enclosing import enclosing
from .other_connections import address_of_engine
from .running import RunningStep, running_step
from .sqlalchemy_guards import Guards
from .statements import parse
from .watch import ENDED
from .writes import may_write, needs_commit

_SESSION_ATTRIBUTE = "_handfast_session"
_SCOPED_SESSION = (
    "the function writes through a scoped session, which is not in its transaction: "
    "write through `db`, make that session the database as in `Steps(db.session)`, "
    "or put a write that is no part of the work inside `with handfast.outside_transaction()`"
)


@contextlib.contextmanager
def guard(db: tuple[Session | Connection, Connection], step: RunningStep) -> Iterator[None]:
    target, connection = db
    step.connection, step.address = connection, address_of_engine(connection.engine)
    step.db = target
    transaction = target.get_nested_transaction() or target.get_transaction()
    guards = Guards(step.watch, connection)
    if isinstance(target, Session) and not step.allows_second_database:
        guards.add_session(target)
    try:
        yield
        # After a failed flush, the end of the savepoint would roll back without a word.
        if not (transaction and transaction.is_active):
            step.watch.refuse(ENDED)
    finally:
        guards.remove()


def _watch_registry(kind: Any) -> None:
    """A session does not know that it is scoped, and no event tells."""
    original = kind.__call__

    def current(registry: object) -> Any:
        value = original(registry)
        if step := running_step():
            session = getattr(value, "sync_session", value)
            if isinstance(session, Session):
                step.scoped_sessions.add(session)
                _watch(session, step)
        return value

    kind.__call__ = current


_watch_registry(ScopedRegistry)
_watch_registry(ThreadLocalRegistry)


@event.listens_for(Session, "after_begin")
def _note_user(session: Session, _: SessionTransaction, connection: Connection) -> None:
    # Also outside a function, since a request's session may have begun before it.
    vars(connection)[_SESSION_ATTRIBUTE] = weakref.ref(session)


def _session_on(connection: Connection) -> Session | None:
    session: Session | None = vars(connection).get(_SESSION_ATTRIBUTE, lambda: None)()
    return session if session is not None and session.in_transaction() else None


def _is_mysql(connection: Connection) -> bool:
    return connection.dialect.name in ("mysql", "mariadb")


@event.listens_for(Engine, "before_cursor_execute")
def _refuse_scoped_write(connection: Connection, _: Any, sql: str, *__: Any) -> None:
    if (
        (step := running_step())
        and connection is not step.connection
        and _session_on(connection) in step.scoped_sessions
        and any(one is step for one in enclosing())
        and step.is_at(address_of_engine(connection.engine))
        and may_write(sql, is_mysql=_is_mysql(connection))
    ):
        raise step.watch.refuse(_SCOPED_SESSION)


@event.listens_for(Engine, "handle_error")
def _note_error(context: ExceptionContext) -> None:
    if (step := running_step()) and context.connection is step.connection:
        step.watch.note_error(context.original_exception)


@event.listens_for(Engine, "after_cursor_execute")
def _note_write(connection: Connection, _: Any, sql: str, *__: Any) -> None:
    if not (step := running_step()) or (writer := _writer_on(connection, step)) is None:
        return
    is_mysql = _is_mysql(connection)
    has_ended = any(one.kind == "end" for one in parse(sql, is_mysql=is_mysql))
    if has_ended or not _in_transaction(connection.connection.driver_connection):
        step.uncommitted.pop(writer, None)
    elif needs_commit(sql, is_mysql=is_mysql):
        step.uncommitted[writer] = connection
        _watch(writer, step)


def _writer_on(connection: Connection, step: RunningStep) -> Session | Connection | None:
    """What has to commit a write, or `None` if the SDK does."""
    session = _session_on(connection)
    if connection is not step.connection:
        return connection if session is None or session.bind is connection else session
    # `Session(bind=db)` makes a savepoint inside the barrier's, and its `close` rolls that back.
    if session is None or session is step.db or not connection.in_nested_transaction():
        return None
    return session if session.join_transaction_mode.endswith("savepoint") else None


@event.listens_for(Engine, "commit")
@event.listens_for(Engine, "rollback")
@event.listens_for(Session, "after_transaction_end")
def _note_end(writer: Session | Connection, ended: SessionTransaction | None = None) -> None:
    if (step := running_step()) and (ended is None or ended.parent is None):
        step.uncommitted.pop(writer, None)


@event.listens_for(Session, "after_transaction_create")
@event.listens_for(Session, "after_attach")
def _note_session(session: Session, _: SessionTransaction | object = None) -> None:
    if step := running_step():
        _watch(session, step)


@event.listens_for(Session, "do_orm_execute")
def _note_query(state: ORMExecuteState) -> None:
    _note_session(state.session)


def _watch(writer: Session | Connection, step: RunningStep) -> None:
    if writer is step.db or writer in step.watched:
        return
    step.watched.add(writer)
    close = writer.close

    # No event tells a close from a rollback, which the application means.
    def noted_close() -> None:
        if any(step.is_at(address_of_engine(bind.engine)) for bind in _unfinished(writer, step)):
            step.note_dropped_write()
        close()

    vars(writer)["close"] = noted_close
    step.checks.callback(vars(writer).pop, "close", None)
    step.at_end(functools.partial(_check_left_open, writer, step))


def _unfinished(writer: Session | Connection, step: RunningStep) -> list[Engine | Connection]:
    """Where it has changes that are not committed, whether or not it has sent them."""
    binds = [step.uncommitted[writer]] if writer in step.uncommitted else []
    if isinstance(writer, Session):
        for instance in [*writer.new, *writer.deleted, *filter(writer.is_modified, writer.dirty)]:
            with contextlib.suppress(UnboundExecutionError):
                binds.append(writer.get_bind(inspect(instance).mapper))
    return binds


async def _check_left_open(writer: Session | Connection, step: RunningStep) -> None:
    """The request's teardown sees no error, and would commit the changes of a failed function."""
    if step.uncommitted.get(writer) is step.connection:
        # The barrier commits a savepoint that is left open on its connection.
        step.uncommitted.pop(writer, None)
    binds = _unfinished(writer, step)
    if any(step.is_at(address_of_engine(bind.engine)) for bind in binds):
        step.has_lost_write = True
    elif not (binds and step.has_failed):
        return
    with contextlib.suppress(Exception):
        if isinstance(writer, Session) and step.connection in binds:
            writer.expunge_all()
        elif binds[0].dialect.is_async:
            await greenlet_spawn(writer.rollback)
        else:
            writer.rollback()
