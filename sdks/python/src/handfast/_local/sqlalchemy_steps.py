"""Guards for a function behind the barrier: on its own session or connection, and on all others."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

from sqlalchemy import Connection, Engine, event, inspect
from sqlalchemy.exc import UnboundExecutionError
from sqlalchemy.orm import ORMExecuteState, Session, SessionTransaction

from .running import OTHER_CONNECTION, RunningStep, address, running_step
from .sqlalchemy_guards import Guards
from .watch import ENDED

_KINDS = {"postgresql": "postgres", "mariadb": "mysql"}


def _address(engine: Engine) -> object:
    url, kind = engine.url, _KINDS.get(engine.name, engine.name)
    # An engine with a `creator` has an empty URL.
    known = url.database and address(kind, url.host, url.port, url.database)
    return known or engine.pool


@contextlib.contextmanager
def guard(db: tuple[Session | Connection, Connection], step: RunningStep) -> Iterator[None]:
    target, connection = db
    step.connection, step.address = connection, _address(connection.engine)
    step.sessions.add(target)
    savepoint = target.get_nested_transaction()
    guards = Guards(step.watch, connection, must_close=False)
    if isinstance(target, Session):
        guards.add_session(target)
    try:
        yield
        # After a failed flush, the end of the savepoint would roll back without a word.
        if not (savepoint and savepoint.is_active):
            step.watch.refuse(ENDED)
    finally:
        guards.remove()


@event.listens_for(Engine, "before_cursor_execute")
def _refuse_other_write(connection: Connection, _: Any, sql: str, *__: Any) -> None:
    if (step := running_step()) and step.is_at(_address(connection.engine)):
        step.refuse_write(connection, sql, is_mysql=connection.dialect.name in ("mysql", "mariadb"))


@event.listens_for(Session, "after_transaction_create")
@event.listens_for(Session, "after_attach")
def _note_session(session: Session, _: SessionTransaction | object = None) -> None:
    if (step := running_step()) and session not in step.sessions:
        step.sessions.add(session)
        step.checks.callback(_refuse_unsent_changes, session, step)


@event.listens_for(Session, "do_orm_execute")
def _note_query(state: ORMExecuteState) -> None:
    _note_session(state.session)


def _refuse_unsent_changes(session: Session, step: RunningStep) -> None:
    """They would be lost, or be committed by the session's next user."""
    for instance in [*session.new, *session.deleted, *filter(session.is_modified, session.dirty)]:
        with contextlib.suppress(UnboundExecutionError):
            if step.is_at(_address(session.get_bind(inspect(instance).mapper).engine)):
                step.watch.refuse(OTHER_CONNECTION)
                session.expunge_all()
                return
