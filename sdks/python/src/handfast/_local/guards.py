"""Keeps a function or an event's handler inside its transaction, with the guards of a block."""

from __future__ import annotations

import contextlib
import importlib
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from .._db.connection import ENDS_EARLY, Db, _libraries
from .._db.driver_errors import rollback_in
from ..errors import Refused
from ..fence import FencedOff
from .enclosing import is_enclosed
from .other_connections import watch_other_connections
from .running import RunningStep, running
from .table_locks import TableLocks
from .watch import ENDED, Watch

Reopen = Callable[[Db, str], Awaitable[None]]
"""Repeats the barrier's statements in a transaction that has begun again, with this savepoint."""

# The module with the `guard` for a library's connections.
_MODULES = {"sqlalchemy": "sqlalchemy_steps", "django": "django", "psycopg": "psycopg"}
_NOT_COMMITTED = (
    "the function has written through another session or connection, and has not committed that: "
    "write through `db`, make a scoped session the database as in `Steps(db.session)`, "
    "or commit a write that is no part of the work inside `with handfast.outside_transaction()`"
)
# Nothing can intercept psycopg2's `commit()`. But PostgreSQL reads such a cursor at a commit, and
# its error rolls back. `random()` keeps the error from coming at once.
_FAIL_COMMIT = (
    "DECLARE handfast_no_commit CURSOR WITH HOLD FOR "
    f"SELECT ('{ENDS_EARLY}' || left(random()::text, 0))::int"
)


def _module(name: str) -> Any:
    return importlib.import_module(f".{name}", __package__)


def install_hooks() -> None:
    """Adds the hooks that see a function's writes beside its own connection."""
    if "sqlalchemy" in sys.modules:
        _module("sqlalchemy_steps")
    watch_other_connections()


async def is_unused(db: Db, source: Any) -> bool:
    """Whether no listener or function of the application has used this new transaction."""
    return "psycopg_pool" in _libraries(source) or not await db.has_sent()


@contextlib.asynccontextmanager
async def guarded(db: Db, reopen: Reopen, *, is_first: bool) -> AsyncIterator[None]:
    """Inside the barrier's savepoint. Raises if a part of the function's work would be lost."""
    step = RunningStep(Watch(db.dialect), await db.driver())
    if db.dialect == "postgres":
        hooked, savepoint = await db.for_hooks()
        step.watch.table_locks = TableLocks(
            hooked, lambda again: reopen(again, savepoint), is_first=is_first
        )
    async with _watched(db, step):
        yield
    await db.require_savepoint()


@contextlib.asynccontextmanager
async def guarded_handler(db: Db) -> AsyncIterator[None]:
    """For work in the caller's transaction. Raises if a part of it would be lost or repeated."""
    driver = await db.driver()
    if is_enclosed(driver):
        # That block or step has its guards on the connection already.
        yield
        return
    is_psycopg2 = "psycopg2" in _libraries(db.connection)
    if is_psycopg2:
        await db.run([_FAIL_COMMIT])
    async with _watched(db, RunningStep(Watch(db.dialect), driver, allows_second_database=True)):
        yield
    if is_psycopg2:
        await _run_in_same_transaction(db, "CLOSE handfast_no_commit")


@contextlib.asynccontextmanager
async def one_transaction(db: Db) -> AsyncIterator[None]:
    """Raises if the transaction has ended meanwhile, as after a swallowed deadlock in MySQL."""
    # Inside a savepoint that SQLAlchemy knows, `Session(db)` would roll back when it is closed.
    await db.run(["SAVEPOINT handfast_handler"])
    yield
    await _run_in_same_transaction(db, "RELEASE SAVEPOINT handfast_handler")


async def _run_in_same_transaction(db: Db, statement: str) -> None:
    try:
        await db.run([statement])
    except Exception as error:
        raise RuntimeError(ENDED) from error


@contextlib.asynccontextmanager
async def _watched(db: Db, step: RunningStep) -> AsyncIterator[None]:
    name = next((_MODULES[one] for one in _libraries(db.connection) if one in _MODULES), "drivers")
    install_hooks()
    async with running(step):
        step.has_failed = True
        try:
            with (
                _module(name).guard(await db.blocking_objects(), step),
                db.refusing("commit", "rollback", error=lambda: step.watch.refuse(ENDS_EARLY)),
            ):
                yield
        except (Refused, FencedOff) as refusal:
            # The function may have made a refusal of a conflict, or of a guard's error.
            if cause := rollback_in(refusal):
                step.watch.note_error(cause)
            _check(step.watch)
            step.has_failed = False
            raise
        _check(step.watch)
        step.has_failed = False
    if step.has_lost_write:
        raise step.watch.refuse(_NOT_COMMITTED)


def _check(watch: Watch) -> None:
    """A conflict says nothing about the work, which may succeed in another transaction."""
    if watch.conflict:
        raise watch.conflict
    watch.check()
