"""Connections of Django. The block is an outermost `atomic`."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterator
from typing import Any

from django.db import DEFAULT_DB_ALIAS, connection, connections, transaction
from django.db.backends.base.base import BaseDatabaseWrapper

from .. import wire
from .._db.connection import adapt
from .._db.driver_errors import is_mysql_disconnect
from .connection_settings import Settings, read_settings, restore_settings
from .interface import (
    IN_TESTS,
    AskOutcome,
    Local,
    as_one_query,
    has_reset,
    has_rolled_back,
    in_use,
    send_begin,
    send_undo,
    table_locks_of,
)
from .other_connections import address_of_django
from .running import RunningStep
from .watch import ENDED, Watch

_LEAVE_ATOMIC = "leave `atomic` first; with ATOMIC_REQUESTS, use `non_atomic_requests`"
# By alias: those of a new connection. While the application adds none, nothing must connect early.
_usual_settings: dict[str, Settings | None] = {}


def find(db: Any) -> tuple[Local, bool] | None:
    if db is connection:
        db = DEFAULT_DB_ALIAS
    if isinstance(db, str):
        db = connections[db]
    return (_Django(db), False) if isinstance(db, BaseDatabaseWrapper) else None


@contextlib.contextmanager
def guard(db: Any, step: RunningStep) -> Iterator[None]:
    """For a function behind the barrier, whose transaction has begun."""
    local = _Django(db)
    local.watch, local.driver = step.watch, db.connection
    step.address = address_of_django(db)
    db.execute_wrappers.insert(0, local._execute)
    try:
        with contextlib.ExitStack() as stack:
            real = connections[db.alias] if db is connection else db
            stack.callback(step.watch.hook_rollback(real))
            yield
        # The barrier's `atomic` would roll back without a word.
        if db.needs_rollback or db.connection is not local.driver:
            step.watch.refuse(ENDED)
    finally:
        db.execute_wrappers.remove(local._execute)


class _Django:
    def __init__(self, db: Any) -> None:
        self.db = db
        self.database: str = "postgres" if db.vendor == "postgresql" else db.vendor
        self.watch = Watch(self.database)
        self._rollback_hook = contextlib.ExitStack()
        self.driver: Any = None
        self._session: wire.Session | None = None
        self._atomic: transaction.Atomic | None = None
        self._savepoints_at_begin = 0
        self._on_commit: list[Any] = []
        self._must_close = self._may_roll_back = False

    async def check(self, *, may_adopt: bool = False) -> None:
        if self.db.in_atomic_block or not self.db.get_autocommit():
            raise in_use(f"{_LEAVE_ATOMIC}; {IN_TESTS}")

    async def begin(self, session: wire.Session | None) -> None:
        atomic = transaction.atomic(self.db.alias)
        atomic.__enter__()
        self._atomic, self._session = atomic, session
        self._savepoints_at_begin = len(self.db.savepoint_ids)
        self.driver, self._must_close = self.db.connection, bool(session and session["close"])
        # First, because `execute_wrapper` removes the last one, whoever has added it.
        self.db.execute_wrappers.insert(0, self._execute)
        self._rollback_hook.callback(self.watch.hook_rollback(self.db))
        is_first = not await adapt(self.db).has_sent()
        send_begin(session, self.driver, self._send_together)
        self._may_roll_back = True
        self.watch.table_locks = table_locks_of(session, self.db, is_first=is_first)

    async def undo_begin(self) -> None:
        if self._session and self._must_close:
            send_undo(self._session, self._send)
            self._must_close = False

    def has_lost_settings(self, error: Exception) -> bool:
        return is_mysql_disconnect(error) or bool(getattr(self.driver, "closed", False))

    def _execute(self, execute: Callable[..., Any], sql: Any, *arguments: Any) -> Any:
        if self.db.connection is not self.driver:
            raise self.watch.refuse(ENDED)
        text = sql if isinstance(sql, str) else ""
        self.watch.before_statement(text, self.driver)
        with self.watch.noting_errors():
            result = execute(sql, *arguments)
        self.watch.after_statement(text)
        return result

    async def begin_reading(self, statements: list[str]) -> None:
        await self.begin(None)
        await self.send(statements)

    def end_reading(self) -> bool:
        # Once an `atomic` has ended early, Django refuses every query in it.
        return not self.watch.refusal

    async def send(self, statements: list[str]) -> None:
        self._send(statements)

    def _send_together(self, statements: list[str]) -> None:
        self._send(as_one_query(statements) if self.database == "postgres" else statements)

    def _send(self, statements: list[str]) -> None:
        with self.watch.paused(), self.db.cursor() as cursor:
            for text in statements:
                cursor.execute(text)

    async def flush(self) -> bool:
        self.watch.check()
        # `atomic` would roll back without a word.
        if self.db.needs_rollback or self.db.connection is not self.driver:
            raise RuntimeError(ENDED)
        if len(self.db.savepoint_ids) > self._savepoints_at_begin:
            raise RuntimeError("an `atomic` is still open: end it inside the block")
        return False

    async def prepare(self) -> None:
        assert self._session
        self._may_roll_back = False
        self._send_together(self._session["prepare"])
        # MariaDB and MySQL refuse the `COMMIT` of `atomic` while the branch is prepared.
        if not (self._session.get("commit") and self._must_close):
            self._must_close = self._must_close and not has_reset(self._session, self._send)
            self._leave(None)

    async def commit_prepared(self) -> None:
        assert self._session
        self._send(self._session["commit"])
        self._leave_committed()

    async def decide(self, statements: list[str]) -> None:
        self._may_roll_back = False
        self._send_together(statements)
        self._leave_committed()

    def _leave_committed(self) -> None:
        self._must_close = False
        try:
            self._leave(None)
        except Exception:
            logging.getLogger("handfast").warning("a committed connection failed", exc_info=True)

    async def release(self) -> None:
        await self.roll_back()

    async def commit(self) -> None:
        self._leave(None)

    async def settle(self) -> None:
        callbacks, self._on_commit = self._on_commit, []
        for _, callback, _ in callbacks:
            try:
                callback()
            except Exception:
                logging.getLogger("handfast").exception("a callback of `on_commit` has failed")

    async def roll_back(self) -> None:
        may_roll_back, self._may_roll_back = self._may_roll_back, False
        try:
            if self._session and self._must_close and may_roll_back:
                self._must_close = not has_rolled_back(self._session, self.driver)
        finally:
            self._leave(RuntimeError())

    async def abandon(self, ask: AskOutcome) -> None:
        await self.roll_back()
        if self._on_commit:
            why = "callbacks of `on_commit` are dropped, since the outcome is not known here"
            logging.getLogger("handfast").warning("%s: use `tx.deliver`", why)

    def _leave(self, error: Exception | None) -> None:
        atomic, self._atomic = self._atomic, None
        if atomic is None:
            return
        self.db.execute_wrappers.remove(self._execute)
        self._rollback_hook.close()
        self._take_callbacks()
        settings = None
        try:
            if self._must_close:
                with contextlib.closing(self.db):
                    settings = read_settings(self.driver)
        finally:
            atomic.__exit__(type(error) if error else None, error, None)
        if settings and settings != _usual_settings.get(self.db.alias):
            _usual_settings[self.db.alias] = restore_settings(settings, self._connect)

    def _take_callbacks(self) -> None:
        """Keeps the `on_commit` callbacks until Handfast has decided."""
        self._on_commit, self.db.run_on_commit = self.db.run_on_commit, []

    def _connect(self) -> Any:
        self.db.ensure_connection()
        return self.db.connection


class InSavepoint(_Django):
    """A block of the test mode, as an inner `atomic`."""

    async def check(self, *, may_adopt: bool = False) -> None:
        of_test_case = [getattr(one, "_from_testcase", True) for one in self.db.atomic_blocks]
        if any(of_test_case) and not of_test_case[-1]:
            raise in_use(_LEAVE_ATOMIC)
        if not all(of_test_case):
            why = (
                "a block joins inside an `atomic`, which fails in production unless it is a test's"
            )
            logging.getLogger("handfast").warning("%s: %s", why, _LEAVE_ATOMIC)

    def _take_callbacks(self) -> None:
        """They stay where `captureOnCommitCallbacks` looks for them."""
