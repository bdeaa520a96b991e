"""Gives a function its `db`: behind the barrier, or as a connection that it may commit."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from .. import barrier
from .._call import Call
from .._db.connection import adapt, connection_async, resolved, transaction_async
from .._sagas.functions import Function
from .guards import guarded, is_unused, watch_other_connections

GuardedWork = Callable[[Any, bytes | None], object]
"""Takes `db`, and the output of the branch's do."""


def is_scoped_session(source: Any) -> bool:
    return hasattr(source, "session_factory")


async def run_behind_barrier(call: Call, source: Any, work: GuardedWork) -> barrier.Settled:
    """Runs the work in a new transaction, unless the barrier forbids it, and commits."""

    async def run(output: bytes | None, reopen: barrier._Reopen) -> object:
        async with guarded(db, reopen, is_first=is_first):
            return await resolved(work(connection, output))

    watch_other_connections(source)
    async with transaction_async(source, for_barrier=True) as connection:
        db = adapt(connection)
        is_first = await is_unused(db, source)
        return await barrier._run_step(call, db, run, marks=True)


async def run_outside_barrier(
    function: Function, source: Any, work: Callable[[Any], Awaitable[bytes]]
) -> bytes:
    """`work` takes `db`, which is `None` if the function needs none."""
    # Functions use a scoped session without asking for `db`, and leave the commit to us.
    if not (function.takes_db or is_scoped_session(source)):
        return await work(None)
    async with connection_async(source) as db:
        return await work(db)
