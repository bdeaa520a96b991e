"""Sessions and connections of SQLAlchemy 2.

The statements are plain SQL: with `begin_twophase`, closing would roll the prepared branch back.
SQLAlchemy's own transaction stays open until the outcome is known, so that the state of objects
and `after_commit` follow the outcome.
"""

from __future__ import annotations

import contextlib
import logging
import sys
from collections.abc import Callable, Iterator
from functools import partial
from operator import methodcaller
from typing import Any

from sqlalchemy import Connection, RootTransaction
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import Session, scoped_session

from .. import wire
from .._db.connection import IN_TRANSACTION, _in_transaction, bind_of
from .._db.session_events import replaced
from . import session_hooks
from .connection_settings import Settings, read_settings, restore_settings
from .interface import (
    AskOutcome,
    Local,
    as_one_query,
    has_reset,
    has_rolled_back,
    send_begin,
    send_undo,
    table_locks_of,
)
from .late_join import has_work, require_adoptable
from .session_hooks import ignore, run_logged
from .sqlalchemy_guards import Guards
from .watch import ENDED, Watch

_PREPARED = "this session has prepared its work: in `after_commit`, use a new session"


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


def _take_late_work(session: Session) -> list[object]:
    """Removes what another session's `after_commit` has added since the prepare."""
    if session.dirty or session.deleted:
        logging.getLogger("handfast").error("changes are discarded: %s", _PREPARED)
    new = list(session.new)
    for instance in list(session.deleted):
        session.add(instance)
    for instance in list(session.dirty):
        session.expire(instance)
    for instance in new:
        if instance in session:
            session.expunge(instance)
    return new


@contextlib.contextmanager
def _without_empty_commit(connection: Connection) -> Iterator[None]:
    """Saves the `COMMIT` that PyMySQL would send after the SDK's own, with nothing open."""
    pooled: Any = None if connection.closed or connection.invalidated else connection.connection
    overrides = getattr(pooled, "__dict__", {})

    def commit() -> None:
        # Only once, because `after_commit` can begin another transaction.
        del overrides["commit"]
        if getattr(pooled.driver_connection, "server_status", IN_TRANSACTION) & IN_TRANSACTION:
            pooled.commit()

    # The application's listener can send a query, after which PyMySQL does not update the status.
    modules = (str(getattr(one, "__module__", "")) for one in connection.dispatch.commit)
    if all(module.startswith("handfast.") for module in modules):
        overrides["commit"] = commit
    try:
        yield
    finally:
        overrides.pop("commit", None)


class _Closed:
    """Stands for a driver's closed connection, until SQLAlchemy has ended its transaction."""

    def close(self) -> None:
        pass

    commit = rollback = terminate = close


class _SqlAlchemy:
    def __init__(self, db: Any, target: Session | Connection) -> None:
        self.db = db
        self.driver: Any = None
        self._target = target
        self._bind = bind_of(target) if isinstance(target, Session) else target
        name = self._bind.dialect.name
        self.database = {"postgresql": "postgres", "mariadb": "mysql"}.get(name, name)
        self._session: wire.Session | None = None
        self._connection: Connection | None = None
        self._root: RootTransaction | None = None
        self._adopted: object = None
        self._savepoint: Any = None
        """The savepoint that stands for the transaction in test mode."""
        self._guards: Guards | None = None
        self._settings: Settings | None = None
        self._must_close = self._ran_before_commit = self._ran_after_commit = False
        self._has_committed = self._may_roll_back = False
        self.watch = Watch(self.database)

    async def _run(self, work: Callable[[], None]) -> None:
        if self.db is self._target:
            work()
        else:
            await self.db.run_sync(lambda _: work())

    async def check(self, *, may_adopt: bool = False) -> None:
        bind = self._bind
        if self._target.in_transaction() or (
            isinstance(bind, Connection) and bind.in_transaction()
        ):
            await self._run(partial(require_adoptable, self._target, bind, may_adopt))
            self._adopted = self._target.get_transaction()
        if isinstance(self._target, Session) and (hooks := session_hooks.postponed(self._target)):
            try:
                is_committed = await hooks.ask()
            except Exception as error:
                raise RuntimeError(session_hooks.UNDECIDED) from error
            await self._run(partial(hooks.run, self._target, is_committed))

    async def begin(self, session: wire.Session | None) -> None:
        self._session, self._must_close = session, bool(session and session["close"])
        await self._run(self._begin)

    def _begin(self) -> None:
        target = self._target
        if self._session and isinstance(target, Session) and target.twophase:
            raise ValueError("the session prepares by itself: do not use `twophase=True`")
        self._restore_settings()
        self._begin_in_library()
        connection = target.connection() if isinstance(target, Session) else target
        self._connection, self._root = connection, connection.get_transaction()
        if _commits_itself(connection):
            raise ValueError("the connection commits each statement: do not use AUTOCOMMIT")
        self._guards = Guards(self.watch, connection, self._end_branch)
        if isinstance(target, Session):
            self._guards.add_session(target)
        self.driver = connection.connection.driver_connection
        # The drivers send `BEGIN` only with the first statement, which may be a listener's.
        is_first = not _in_transaction(self.driver)
        send_begin(self._session, self.driver, self._send_together)
        self._may_roll_back = True
        self.watch.table_locks = table_locks_of(self._session, connection, is_first=is_first)

    def _begin_in_library(self) -> None:
        if not self._adopted or self._adopted is not self._target.get_transaction():
            self._target.begin()

    async def undo_begin(self) -> None:
        connection = self._connection
        if self._session and self._must_close and connection and not connection.invalidated:
            await self._run(partial(send_undo, self._session, self._send))
            self._must_close = False

    def has_lost_settings(self, error: Exception) -> bool:
        if self._adopted:
            # A new transaction would lack what the application has set with `SET LOCAL`.
            return True
        return isinstance(self._bind, Connection) and self._bind.invalidated

    def _restore_settings(self) -> None:
        """SQLAlchemy would go on with a new connection of the driver's, as its pool gives it."""
        bind = self._bind
        if not (isinstance(bind, Connection) and bind.invalidated):
            return
        if level := bind.get_execution_options().get("isolation_level"):
            bind.execution_options(isolation_level=level)
        settings, self._settings = self._settings, None
        if settings:
            restore_settings(settings, lambda: bind.connection)

    def _keep_settings(self, driver: Any) -> None:
        """A session with an engine gets any connection of the pool, and so cannot rely on them."""
        is_own = self.database == "mysql" and isinstance(self._bind, Connection)
        if is_own and not isinstance(driver, _Closed):
            self._settings = read_settings(driver)

    def _drop_guards(self) -> None:
        if self._guards:
            self._guards.remove()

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
        with self.watch.paused():
            for text in statements:
                options = {"no_parameters": True}
                self._connection.exec_driver_sql(text, execution_options=options).close()

    def _send_together(self, statements: list[str]) -> None:
        driver = self._bind.dialect.driver
        if driver in ("psycopg", "psycopg2"):
            self._send(as_one_query(statements))
        elif driver == "asyncpg":
            self._send_past_asyncpg_adapter(statements)
        else:
            self._send(statements)

    def _send_past_asyncpg_adapter(self, statements: list[str]) -> None:
        """The adapter prepares each statement, which takes a round trip and fills its cache."""
        assert self._connection
        pooled: Any = self._connection.connection
        if not pooled.driver_connection.is_in_transaction():
            # The adapter sends `BEGIN` only with its first statement.
            self._send(statements[:1])
            statements = statements[1:]
        self._send_to_asyncpg(statements)

    def _send_to_asyncpg(self, statements: list[str]) -> None:
        assert self._connection
        pooled: Any = self._connection.connection
        for text in as_one_query(statements):
            try:
                pooled.dbapi_connection.run_async(methodcaller("execute", text))
            except Exception as error:
                raise self._error_of_asyncpg(text, error) from error
            except BaseException:
                # As SQLAlchemy does: the state of the connection is not known.
                self._connection.invalidate()
                raise

    def _error_of_asyncpg(self, text: str, error: Exception) -> Exception:
        """Does what SQLAlchemy does after the error of a statement that it has sent itself."""
        assert self._connection
        pooled: Any = self._connection.connection
        is_lost, dialect = pooled.driver_connection.is_closed(), self._bind.dialect
        try:
            # The adapter has no public way to the DBAPI's classes, such as `IntegrityError`.
            if translate := getattr(pooled.dbapi_connection, "_handle_exception", None):
                translate(error)
        except Exception as translated:
            error = translated
        if is_lost:
            self._connection.invalidate(error)
        base = dialect.loaded_dbapi.Error
        if not isinstance(error, base):
            return DBAPIError(text, None, error, connection_invalidated=is_lost)
        return DBAPIError.instance(
            text, None, error, base, connection_invalidated=is_lost, dialect=dialect
        )

    async def flush(self) -> bool:
        self.watch.check()
        if not (self._root and self._root.is_active):
            raise RuntimeError(ENDED)
        target = self._target
        if target.get_nested_transaction() is not self._savepoint:
            raise RuntimeError("a savepoint is still open: end it inside the block")
        if not isinstance(target, Session) or (self._ran_before_commit and not has_work(target)):
            return False
        await self._run(partial(self._flush, target))
        return True

    def _flush(self, session: Session) -> None:
        """What listeners write, such as audit rows, belongs to the transaction."""
        assert self._guards
        if not self._ran_before_commit:
            self._ran_before_commit = True
            self._guards.run_before_commit(session)
        session.flush()

    async def prepare(self) -> None:
        await self._run(self._prepare)

    def _prepare(self) -> None:
        assert self._session and self._connection
        self._may_roll_back = False
        self._send_together(self._session["prepare"])
        self.watch.refuse(_PREPARED)
        if not self._session.get("commit"):
            self._must_close = self._must_close and not has_reset(self._session, self._send)
            if self._must_close:
                self._close_driver()

    def _close_driver(self) -> None:
        assert self._connection
        pooled: Any = self._connection.connection
        pooled.detach()
        driver, pooled.dbapi_connection = pooled.dbapi_connection, _Closed()
        with contextlib.closing(driver):
            self._keep_settings(driver)

    async def commit_prepared(self) -> None:
        await self._run(self._commit_prepared)

    def _commit_prepared(self) -> None:
        assert self._session and self._connection
        statements, driver = self._session["commit"], self._bind.dialect.driver
        if driver == "asyncpg":
            self._send_to_asyncpg(statements)
        elif driver == "psycopg2" or self.database != "postgres":
            # psycopg2 has not seen the transaction end, so it begins none.
            self._send(statements)
        else:
            dbapi: Any = self._connection.connection.dbapi_connection
            dbapi.autocommit = True
            # A connection that is left with autocommit must not return to its pool.
            self._must_close = True
            self._send(statements)
            dbapi.autocommit = False
        self._must_close, self._has_committed = False, True

    async def decide(self, statements: list[str]) -> None:
        await self._run(partial(self._decide, statements))

    def _decide(self, statements: list[str]) -> None:
        # These two send a `COMMIT` of their own, for which the server warns if nothing is open.
        commits_again = self._bind.dialect.driver in ("psycopg2", "asyncpg")
        self.watch.refuse(_PREPARED)
        self._may_roll_back = False
        self._send_together([*statements, "BEGIN"] if commits_again else statements)
        self._must_close, self._has_committed = False, True

    async def release(self) -> None:
        await self._run(self._release)

    def _release(self) -> None:
        connection = self._connection
        if not connection or connection.closed or connection.invalidated:
            return
        if not self._must_close:
            self._must_close = True
            with contextlib.suppress(Exception):
                dbapi: Any = connection.connection.dbapi_connection
                dbapi.rollback()
                self._must_close = False
        if self._must_close:
            self._close_driver()

    async def commit(self) -> None:
        self._drop_guards()
        target, connection = self._target, self._connection
        commit = partial(self._commit, target) if isinstance(target, Session) else target.commit
        if connection and self._has_committed and self.database == "mysql":
            with _without_empty_commit(connection):
                await self._run(commit)
        else:
            await self._run(commit)

    def _commit(self, session: Session) -> None:
        """`before_commit` has run, and an error of `after_commit` must not look like a refusal."""
        listeners = session.dispatch.after_commit

        def after_commit(session: Session) -> None:
            self._ran_after_commit = True
            run_logged(listeners, session)

        late = _take_late_work(session)
        with replaced(session.dispatch, before_commit=ignore, after_commit=after_commit):
            session.commit()
        session.add_all(late)

    async def settle(self) -> None:
        if not self._session:
            return
        try:
            await self.commit()
        except Exception:
            # The node has committed the branch, whatever has happened to its connection.
            logging.getLogger("handfast").warning("a prepared session failed", exc_info=True)
            await self._run(self._free)
            target = self._target
            if isinstance(target, Session) and not self._ran_after_commit:
                await self._run(partial(run_logged, target.dispatch.after_commit, target))
            await self._run(self._restore_settings)
        else:
            if self._must_close:
                await self._run(self._end_branch)
                await self._run(self._restore_settings)

    def _end_branch(self) -> None:
        """On MariaDB and MySQL: rolls it back, or else closes the driver's connection."""
        connection = self._connection
        if not (self._must_close and connection) or connection.closed or connection.invalidated:
            return
        try:
            if self._session and self._may_roll_back:
                self._must_close = not has_rolled_back(self._session, connection.connection)
            if self._must_close:
                self._keep_settings(connection.connection.dbapi_connection)
        finally:
            if self._must_close:
                self._must_close = False
                connection.invalidate()

    async def roll_back(self) -> None:
        self._drop_guards()
        await self._run(self._roll_back)

    def _roll_back(self) -> None:
        self._end_branch()
        try:
            self._target.rollback()
        except BaseException:
            self._target.invalidate()
            raise
        self._restore_settings()

    async def abandon(self, ask: AskOutcome) -> None:
        self._drop_guards()
        target = self._target
        if isinstance(target, Session) and (transaction := target.get_transaction()):
            session_hooks.postpone(target, transaction, ask)
        await self._run(self._free)
        await self._run(self._restore_settings)

    def _free(self) -> None:
        """Ends SQLAlchemy's transaction with no event that says how. Objects keep their values."""
        target, connection = self._target, self._connection
        assert connection
        with replaced(connection.dispatch, rollback=ignore):
            self._end_branch()
            if isinstance(target, Session):
                target.expunge_all()
                if transaction := target.get_transaction():
                    transaction.close()
            if not connection.closed:
                connection.rollback()
