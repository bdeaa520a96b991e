"""Gives a function its `db`: behind the barrier, or as a connection that it may commit."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from .. import barrier, wire
from .._call import Call
from .._db.connection import adapt, connection_async, resolved, transaction_async
from .._db.driver_errors import is_rollback
from .._db.isolation import set_by_session, set_by_statement
from .._local.guards import Reopen, guarded, install_hooks, is_unused
from .._sagas.functions import Function
from ..errors import RetryLater

GuardedWork = Callable[[Any, bytes | None], object]
"""Takes `db`, and the output of the branch's do."""

# The wait is random, so that the same transactions do not meet again. The node's least is 100 ms.
_SECONDS_AFTER_CONFLICT = (0.1, 0.3)


def is_scoped_session(source: Any) -> bool:
    return hasattr(source, "session_factory")


async def run_behind_barrier(
    call: Call, source: Any, work: GuardedWork, isolation: wire.Isolation | None = None
) -> barrier.Settled:
    """Runs the work in a new transaction, unless the barrier forbids it, and commits."""

    async def run(output: bytes | None, reopen: Reopen) -> object:
        async with guarded(db, reopen, is_first=is_first):
            return await resolved(work(connection, output))

    install_hooks()
    with _retrying_conflicts(isolation):
        async with transaction_async(source, for_barrier=True) as connection:
            db = adapt(connection)
            is_set = isolation and await set_by_session(db, isolation)
            is_first = await is_unused(db, source)
            if isolation and not is_set:
                await set_by_statement(db, isolation)
            return await barrier._run_step(call, db, run, marks=True)


@contextlib.contextmanager
def _retrying_conflicts(isolation: wire.Isolation | None) -> Iterator[None]:
    """At a chosen level, conflicts are routine, so they must not use up a step's attempts."""
    try:
        yield
    except RetryLater:
        raise
    except Exception as error:
        if not (isolation and is_rollback(error)):
            raise
        why = "its transaction has met a serialization failure or a deadlock"
        raise RetryLater(random.uniform(*_SECONDS_AFTER_CONFLICT), why) from error


async def run_outside_barrier(
    function: Function, source: Any, work: Callable[[Any], Awaitable[bytes]]
) -> bytes:
    """`work` takes `db`, which is `None` if the function needs none."""
    # Functions use a scoped session without asking for `db`, and leave the commit to us.
    if not (function.takes_db or is_scoped_session(source)):
        return await work(None)
    async with connection_async(source) as db:
        return await work(db)
