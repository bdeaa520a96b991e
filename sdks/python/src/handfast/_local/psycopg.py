"""Connections of psycopg 3.

The statements are plain SQL: after `tpc_prepare`, a connection would refuse all further work.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import weakref
from collections.abc import AsyncIterator, Callable, Generator, Iterator
from typing import Any

import psycopg
from psycopg import generators
from psycopg.pq import ExecStatus, TransactionStatus

from .. import wire
from .interface import AskOutcome, Local, begin_statements, in_use, table_locks_of
from .other_connections import address_of_psycopg, text_of
from .running import RunningStep
from .watch import ENDED, Watch

_SUCCEEDED = (ExecStatus.COMMAND_OK, ExecStatus.TUPLES_OK)
_watches: weakref.WeakKeyDictionary[Any, Watch] = weakref.WeakKeyDictionary()


def find(db: Any) -> tuple[Local, bool] | None:
    if isinstance(db, (psycopg.Connection, psycopg.AsyncConnection)):
        return _Psycopg(db), isinstance(db, psycopg.AsyncConnection)
    return None


async def _done(result: Any) -> None:
    if inspect.isawaitable(result):
        await result


def _can_count_transactions(db: Any) -> bool:
    """Whether a branch can do without `transaction()`, which costs a round trip at each end."""
    has_parts = hasattr(db, "_num_transactions") and hasattr(db, "_get_tx_start_command")
    return has_parts and not db.pgconn.pipeline_status


def _simple_query(db: Any, statements: list[str]) -> Generator[Any, Any]:
    """For the connection's `wait`. Unlike a cursor, it begins no transaction."""
    text = ";".join(statements)
    db.pgconn.send_query(text.encode() if text.isascii() else text.encode(db.info.encoding))
    results = yield from generators.execute(db.pgconn)
    for result in results:
        if result.status not in _SUCCEEDED:
            raise psycopg.errors.error_from_result(result, encoding=db.info.encoding)


# Tracing libraries make a class for each connection.
@functools.lru_cache(maxsize=64)
def _watched_cursor(base: type, is_async: bool) -> type:
    if hasattr(base, "_handfast_watches"):
        return base

    def watched(name: str) -> Any:
        original = getattr(base, name)

        def run(self: Any, query: Any, *arguments: Any, **options: Any) -> Any:
            # A cursor can outlive its block.
            if not (watch := _watches.get(self.connection)):
                return original(self, query, *arguments, **options)
            text = text_of(query, self.connection)
            watch.before_statement(text, self.connection)
            result = original(self, query, *arguments, **options)
            watch.after_statement(text)
            return result

        async def run_async(self: Any, query: Any, *arguments: Any, **options: Any) -> Any:
            if not (watch := _watches.get(self.connection)):
                return await original(self, query, *arguments, **options)
            text = text_of(query, self.connection)
            await watch.lock_first(text)
            watch.before_statement(text, self.connection)
            result = await original(self, query, *arguments, **options)
            watch.after_statement(text)
            return result

        return run_async if is_async else run

    methods = {name: watched(name) for name in ("execute", "executemany")}
    return type(base.__name__, (base,), {**methods, "_handfast_watches": True})


@contextlib.contextmanager
def guard(db: Any, step: RunningStep) -> Iterator[None]:
    """For a function behind the barrier, whose transaction has begun."""
    local = _Psycopg(db)
    local.watch, step.connection, step.address = step.watch, db, address_of_psycopg(db)
    original = db.wait

    # Every error of the server comes through `wait`, also that of a `COPY` or a pipeline.
    def wait(*arguments: Any, **options: Any) -> Any:
        with step.watch.noting_errors():
            return original(*arguments, **options)

    async def wait_async(*arguments: Any, **options: Any) -> Any:
        with step.watch.noting_errors():
            return await original(*arguments, **options)

    local._add_hooks()
    db.wait = wait_async if local._is_async else wait
    try:
        yield
    finally:
        del db.wait
        local._remove_hooks()


@contextlib.contextmanager
def _savepoint(watch: Watch) -> Iterator[list[Any]]:
    """Around a nested `transaction()`, which adds itself to the list if its body has ended well."""
    key, completed, is_rolled_back = object(), list[Any](), True
    watch.begin_savepoint(key)
    try:
        yield completed
        is_rolled_back = not completed or completed[0].force_rollback
    finally:
        watch.end_savepoint(key, is_rolled_back=is_rolled_back)


@contextlib.contextmanager
def _noted_for_locks(watch: Watch, block: Any) -> Iterator[None]:
    """Inside a nested `transaction()`, whose statements no cursor shows."""
    note = watch.table_locks.note_sent if watch.table_locks else lambda _: None
    name = psycopg.sql.Identifier(block.savepoint_name).as_string(block.connection)
    is_rolled_back = True
    note(f"SAVEPOINT {name}")
    try:
        yield
        is_rolled_back = block.force_rollback
    finally:
        note(f"ROLLBACK TO {name}; RELEASE {name}" if is_rolled_back else f"RELEASE {name}")


@contextlib.contextmanager
def _nested(watch: Watch, original: Any, /, *arguments: Any, **options: Any) -> Iterator[Any]:
    with _savepoint(watch) as completed, original(*arguments, **options) as block:
        with _noted_for_locks(watch, block):
            yield block
        completed.append(block)


@contextlib.asynccontextmanager
async def _nested_async(
    watch: Watch, original: Any, /, *arguments: Any, **options: Any
) -> AsyncIterator[Any]:
    with _savepoint(watch) as completed:
        async with original(*arguments, **options) as block:
            with _noted_for_locks(watch, block):
                yield block
            completed.append(block)


class _Psycopg:
    database = "postgres"

    def __init__(self, db: Any) -> None:
        self.db = self.driver = db
        self._is_async = isinstance(db, psycopg.AsyncConnection)
        self._session: wire.Session | None = None
        self._block: Any = None
        self._is_counted = False
        # The connection's own, while the hooks are in place.
        self._cursor_factory: type | None = None
        self.watch = Watch(self.database)
        self._unhook_rollback: Callable[[], None] | None = None

    async def check(self, *, may_adopt: bool = False) -> None:
        if not self.db.closed and self.db.pgconn.transaction_status != TransactionStatus.IDLE:
            raise in_use("commit or roll it back first")

    async def begin(self, session: wire.Session | None) -> None:
        # Inside such a block psycopg refuses `commit()`, and makes further blocks savepoints.
        statements = begin_statements(session)
        if session and _can_count_transactions(self.db):
            statements.insert(0, self.db._get_tx_start_command().decode())
            self.db._num_transactions += 1
            self._is_counted = True
        else:
            block = self.db.transaction()
            await _done(block.__aenter__() if self._is_async else block.__enter__())
            self._block = block
        self._session = session
        self._add_hooks()
        self._unhook_rollback = self.watch.hook_rollback(self.db)
        await self._send_together(statements)
        self.watch.table_locks = table_locks_of(session, self.db, is_first=True)

    async def undo_begin(self) -> None:
        pass

    def _add_hooks(self) -> None:
        """psycopg has no events, and `transaction()` sends its statements without a cursor."""
        db, nested = self.db, _nested_async if self._is_async else _nested
        self._cursor_factory = db.cursor_factory
        _watches[db] = self.watch
        db.transaction = functools.partial(nested, self.watch, db.transaction)
        db.cursor_factory = _watched_cursor(db.cursor_factory, self._is_async)

    def _remove_hooks(self) -> None:
        db, factory, self._cursor_factory = self.db, self._cursor_factory, None
        if factory:
            db.cursor_factory = factory
            del db.transaction, _watches[db]

    def has_lost_settings(self, error: Exception) -> bool:
        # psycopg never connects again by itself.
        return False

    async def begin_reading(self, statements: list[str]) -> None:
        await self.begin(None)
        await self.send(statements)

    def end_reading(self) -> bool:
        return bool(self.db.info.transaction_status != TransactionStatus.IDLE)

    async def send(self, statements: list[str]) -> None:
        with self.watch.paused():
            for text in statements:
                await _done(self.db.execute(text, prepare=False))

    async def _send_together(self, statements: list[str]) -> None:
        db = self.db
        if not statements:
            return
        if db.pgconn.pipeline_status:
            # It takes no simple query. The end of an inner one waits for the results.
            async with contextlib.AsyncExitStack() as stack:
                enter = stack.enter_async_context if self._is_async else stack.enter_context
                await _done(enter(db.pipeline()))
                await self.send(statements)
        elif self._is_async:
            async with db.lock:
                await db.wait(_simple_query(db, statements))
        else:
            with db.lock:
                db.wait(_simple_query(db, statements))

    async def flush(self) -> bool:
        self.watch.check()
        if self.db.pgconn.transaction_status == TransactionStatus.IDLE:
            raise RuntimeError(ENDED)
        if self._is_counted and self.db._num_transactions > 1:
            raise RuntimeError("a savepoint is still open: end it inside the block")
        return False

    async def prepare(self) -> None:
        assert self._session
        await self._end_with(self._session["prepare"])

    async def decide(self, statements: list[str]) -> None:
        await self._end_with(statements)

    async def _end_with(self, statements: list[str]) -> None:
        # Leaving the block sends `COMMIT`, for which the server logs a warning if nothing is open.
        await self._send_together(statements if self._is_counted else [*statements, "BEGIN"])
        await self._leave(None)

    async def commit_prepared(self) -> None:
        assert self._session
        db, statements = self.db, self._session["commit"]
        if db.autocommit or not db.pgconn.pipeline_status:
            return await self._send_together(statements)
        await _done(db.set_autocommit(True))
        try:
            await self._send_together(statements)
        finally:
            await _done(db.set_autocommit(False))

    async def release(self) -> None:
        await self.roll_back()

    async def commit(self) -> None:
        await self._leave(None)

    async def settle(self) -> None:
        pass

    async def roll_back(self) -> None:
        try:
            await self._leave(psycopg.Rollback())
        finally:
            if self.db.info.transaction_status != TransactionStatus.IDLE:
                await _done(self.db.close())

    async def abandon(self, ask: AskOutcome) -> None:
        await self.roll_back()

    async def _leave(self, error: Exception | None) -> None:
        self._remove_hooks()
        unhook, self._unhook_rollback = self._unhook_rollback, None
        if unhook:
            unhook()
        if self._is_counted:
            self.db._num_transactions -= 1
            self._is_counted = False
            if error:
                await _done(self.db.rollback())
        block, self._block = self._block, None
        if block is not None:
            leave = block.__aexit__ if self._is_async else block.__exit__
            await _done(leave(error and type(error), error, None))


class InSavepoint(_Psycopg):
    """A block of the test mode, as an inner `transaction()`."""

    async def check(self, *, may_adopt: bool = False) -> None:
        """Only a `transaction()` can be the test's own."""
        if getattr(self.db, "_num_transactions", None) == 0:
            await super().check()

    async def roll_back(self) -> None:
        await self._leave(psycopg.Rollback())
