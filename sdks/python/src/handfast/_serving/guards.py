"""Keeps a function or an event's handler inside its transaction, with the guards of a block."""

from __future__ import annotations

import contextlib
import importlib
import sys
from collections.abc import AsyncIterator
from typing import Any

from .._db.connection import ENDS_EARLY, Db, _libraries
from .._local.running import RunningStep, running
from .._local.table_locks import TableLocks
from .._local.watch import ENDED, Watch
from ..barrier import Refused, _Reopen
from ..fence import FencedOff

# The module of `_local` with the `guard` for a library's connections.
_MODULES = {"sqlalchemy": "sqlalchemy_steps", "django": "django", "psycopg": "psycopg"}
_NOT_COMMITTED = (
    "the function has written through another session or connection, and has not committed that: "
    "write through `db`, make a scoped session the database as in `Steps(db.session)`, "
    "or commit a write that is no part of the work"
)
# Nothing can intercept psycopg2's `commit()`. But PostgreSQL reads such a cursor at a commit, and
# its error rolls back. `random()` keeps the error from coming at once.
_FAIL_COMMIT = (
    "DECLARE handfast_no_commit CURSOR WITH HOLD FOR "
    f"SELECT ('{ENDS_EARLY}' || left(random()::text, 0))::int"
)


def _module(name: str) -> Any:
    return importlib.import_module(f".._local.{name}", __package__)


def watch_other_connections(source: Any) -> None:
    """Adds the hooks that see a function's writes beside its own connection."""
    if "sqlalchemy" in sys.modules:
        _module("sqlalchemy_steps")
    if "psycopg_pool" in _libraries(source):
        _module("psycopg").watch_pool(source)


async def is_unused(db: Db, source: Any) -> bool:
    """Whether no listener or function of the application has used this new transaction."""
    return "psycopg_pool" in _libraries(source) or not await db.has_sent()


@contextlib.asynccontextmanager
async def guarded(db: Db, reopen: _Reopen, *, is_first: bool) -> AsyncIterator[None]:
    """Inside the barrier's savepoint. Raises if a part of the function's work would be lost."""
    step = RunningStep(Watch(db.dialect))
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
    """For a read model or participant. Raises if a part of its work would be lost or repeated."""
    is_psycopg2 = "psycopg2" in _libraries(db.connection)
    if is_psycopg2:
        await db.run([_FAIL_COMMIT])
    async with _watched(db, RunningStep(Watch(db.dialect), allows_second_database=True)):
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
    async with running(step):
        step.has_failed = True
        try:
            with (
                _module(name).guard(await db.blocking_objects(), step),
                db.refusing("commit", "rollback", error=lambda: step.watch.refuse(ENDS_EARLY)),
            ):
                yield
        except Refused, FencedOff:
            # The function may have made a refusal of a guard's error.
            step.watch.check()
            step.has_failed = False
            raise
        step.watch.check()
        step.has_failed = False
    if step.has_lost_write:
        raise step.watch.refuse(_NOT_COMMITTED)
