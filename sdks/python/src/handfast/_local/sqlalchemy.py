"""Sessions and connections of SQLAlchemy 2.

The statements are plain SQL: with `begin_twophase`, closing would roll the prepared branch back.
SQLAlchemy's own transaction stays open until the outcome is known, so that the state of objects
and `after_commit` follow the outcome.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from sqlalchemy import Connection, RootTransaction, event
from sqlalchemy.orm import Session, scoped_session

from .. import wire
from . import ENDED, Local, begin_statements, in_use

# As in SQLAlchemy's own commit.
_FLUSHES_MAX = 100


def find(db: Any) -> tuple[Local, bool] | None:
    if isinstance(db, scoped_session):
        db = db()
    if isinstance(db, (Session, Connection)):
        return _SqlAlchemy(db, db), False
    # It cannot be imported without greenlet.
    if asyncio := sys.modules.get("sqlalchemy.ext.asyncio"):
        if isinstance(db, asyncio.async_scoped_session):
            db = db()
        if isinstance(db, asyncio.AsyncSession):
            return _SqlAlchemy(db, db.sync_session), True
        if isinstance(db, asyncio.AsyncConnection) and db.sync_connection:
            return _SqlAlchemy(db, db.sync_connection), True
    return None


def _commits_itself(connection: Connection) -> bool:
    pooled = connection.connection
    if ask := getattr(pooled.driver_connection, "get_autocommit", None):
        return bool(ask())
    return getattr(pooled.dbapi_connection, "autocommit", None) is True


def _flush_as_for_a_commit(session: Session) -> None:
    """What listeners write, such as audit rows, belongs to the transaction."""
    session.dispatch.before_commit(session)
    for _ in range(_FLUSHES_MAX):
        session.flush()
        if not (session.new or session.dirty or session.deleted):
            return
    raise RuntimeError(f"a listener still adds work after {_FLUSHES_MAX} flushes")


def _commit(session: Session) -> None:
    """`before_commit` has run, and an error of `after_commit` must not look like a refusal."""
    events: Any = session.dispatch
    before, after = events.before_commit, events.after_commit

    def logged(session: Session) -> None:
        try:
            after(session)
        except Exception:
            logging.getLogger("handfast").exception("`after_commit` has failed")

    events.before_commit, events.after_commit = lambda _: None, logged
    try:
        session.commit()
    finally:
        events.before_commit, events.after_commit = before, after


class _Closed:
    """Stands for a driver's closed connection, until SQLAlchemy has ended its transaction."""

    def close(self) -> None:
        pass

    commit = rollback = terminate = close


class _SqlAlchemy:
    def __init__(self, db: Any, target: Session | Connection) -> None:
        self.db = db
        self._target = target
        self._bind = target.get_bind() if isinstance(target, Session) else target
        name = self._bind.dialect.name
        self.database = {"postgresql": "postgres", "mariadb": "mysql"}.get(name, name)
        self._session: wire.Session | None = None
        self._connection: Connection | None = None
        self._root: RootTransaction | None = None
        self._guards: list[tuple[Any, str, Callable[..., None]]] = []
        self._must_close = False

    async def _run(self, work: Callable[[], None]) -> None:
        if self.db is self._target:
            work()
        else:
            await self.db.run_sync(lambda _: work())

    async def check(self) -> None:
        bind = self._bind
        if self._target.in_transaction() or (
            isinstance(bind, Connection) and bind.in_transaction()
        ):
            raise in_use("call `commit()` or `rollback()` first, or use a new session")

    async def begin(self, session: wire.Session | None) -> None:
        self._session, self._must_close = session, bool(session and session["close"])
        await self._run(self._begin)

    def _begin(self) -> None:
        target = self._target
        target.begin()
        connection = target.connection() if isinstance(target, Session) else target
        self._connection, self._root = connection, connection.get_transaction()
        if _commits_itself(connection):
            raise ValueError("the connection commits each statement: do not use AUTOCOMMIT")
        self._guard(connection, "commit", self._refuse_commit)
        self._guard(connection, "rollback", self._before_rollback)
        if isinstance(target, Session):
            self._guard(target, "after_begin", self._refuse_other_connection)
        self._send(begin_statements(self._session))

    def _guard(self, target: Any, name: str, guard: Callable[..., None]) -> None:
        event.listen(target, name, guard)
        self._guards.append((target, name, guard))

    def _drop_guards(self) -> None:
        while self._guards:
            event.remove(*self._guards.pop())

    def _refuse_commit(self, connection: Connection) -> None:
        # After a failed commit, SQLAlchemy would return the open transaction to its pool.
        connection.invalidate()
        raise RuntimeError("the block commits when it ends: call `flush()` instead of `commit()`")

    def _before_rollback(self, connection: Connection) -> None:
        # MySQL refuses `ROLLBACK` in a branch, and that error would hide the one of a flush.
        if self._must_close and not connection.invalidated:
            connection.invalidate()

    def _refuse_other_connection(self, _: Session, __: Any, connection: Connection) -> None:
        if not (self._root and self._root.is_active):
            raise RuntimeError(ENDED)
        if connection is not self._connection:
            raise RuntimeError("this session uses a second database: join one session for each")

    async def begin_reading(self, statements: list[str]) -> None:
        if isinstance(self._target, Session):
            # A query does not refresh the objects that the session has already.
            self._target.expire_all()
        await self.begin(None)
        await self.send(statements)

    def end_reading(self) -> bool:
        target = self._target
        if isinstance(target, Session):
            # The rollback would expire them, and they would then load newer values unseen.
            for state in target.identity_map.all_states():
                loaded = state.obj()
                if loaded is not None and not state.expired and loaded in target:
                    target.expunge(loaded)
        return bool(self._root and self._root.is_active)

    async def send(self, statements: list[str]) -> None:
        await self._run(lambda: self._send(statements))

    def _send(self, statements: list[str]) -> None:
        assert self._connection
        for text in statements:
            self._connection.exec_driver_sql(
                text, execution_options={"no_parameters": True}
            ).close()

    async def flush(self) -> None:
        if not (self._root and self._root.is_active):
            raise RuntimeError(ENDED)
        if self._target.in_nested_transaction():
            raise RuntimeError("a savepoint is still open: end it inside the block")
        if isinstance(self._target, Session):
            await self._run(partial(_flush_as_for_a_commit, self._target))

    async def prepare(self) -> None:
        await self._run(self._prepare)

    def _prepare(self) -> None:
        assert self._session and self._connection
        self._send(self._session["prepare"])
        if self._must_close:
            pooled: Any = self._connection.connection
            pooled.detach()
            driver, pooled.dbapi_connection = pooled.dbapi_connection, _Closed()
            driver.close()

    async def commit(self) -> None:
        self._drop_guards()
        target = self._target
        await self._run(partial(_commit, target) if isinstance(target, Session) else target.commit)

    async def settle(self) -> None:
        if self._session:
            await self.commit()
            await self._run(self._close)

    def _close(self) -> None:
        """A connection that the application still has gets a new one of the driver's."""
        connection = self._connection
        if self._must_close and connection and not (connection.closed or connection.invalidated):
            connection.invalidate()

    async def roll_back(self) -> None:
        self._drop_guards()
        await self._run(self._roll_back)

    def _roll_back(self) -> None:
        self._close()
        try:
            self._target.rollback()
        except BaseException:
            self._target.invalidate()
            raise
