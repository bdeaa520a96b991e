"""Connections for the leases of external steps, while the steps themselves use up their pool.

A lease that waited for the pool would not be renewed. And a step whose request still holds a
connection would wait for a second one to record its result, until the pool's timeout.
"""

from __future__ import annotations

import copy
import threading
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

from .._db.connection import _close, _enter, _libraries, resolved, transaction_async

_ATTRIBUTE = "_handfast_spare"
_PSYCOPG_SPARES = 2
_PSYCOPG_WAIT_SECONDS = 0.25

_making_spare = threading.Lock()


@asynccontextmanager
async def lease_transaction(source: Any) -> AsyncIterator[Any]:
    """As `transaction_async`, but with a spare connection if the pool has no idle one."""
    libraries = _libraries(source)
    async with AsyncExitStack() as stack:
        if "psycopg_pool" in libraries:
            db = await _psycopg_connection(stack, source)
            await _enter(stack, db.transaction())
        elif "sqlalchemy" in libraries and hasattr(source, "sync_engine"):
            engine = type(source)(_free_engine(source.sync_engine))
            db = await _enter(stack, transaction_async(engine))
        elif "sqlalchemy" in libraries and not callable(source):
            db = await _enter(stack, transaction_async(_free_engine(source)))
        else:
            db = await _enter(stack, transaction_async(source, for_barrier=True))
            if "sqlalchemy" in libraries:
                session = getattr(db, "sync_session", db)
                bind = _free_engine(session.get_bind())
                vars(session)["get_bind"] = lambda *_, **__: bind
        yield db


def _free_engine(engine: Any) -> Any:
    """The engine, or a copy with a second pool of the same `pool_size`, without overflow."""
    from sqlalchemy import Engine, QueuePool, event

    if not (isinstance(engine, Engine) and isinstance(pool := engine.pool, QueuePool)):
        return engine
    # With a size of 0, a pool has no limit.
    if not 0 < pool.size() <= pool.checkedout():
        return engine
    with _making_spare:
        if _ATTRIBUTE not in vars(pool):
            spare = vars(pool)[_ATTRIBUTE] = pool.recreate()
            spare._max_overflow = 0
            event.listen(engine, "engine_disposed", lambda _: spare.dispose(), once=True)
    return _with_pool(engine, vars(pool)[_ATTRIBUTE])


def _with_pool(engine: Any, pool: Any) -> Any:
    other = copy.copy(engine)
    # An engine with execution options has the pool of the engine that it was made from.
    if hasattr(engine, "_proxied"):
        other._proxied = _with_pool(engine._proxied, pool)
    else:
        other.pool = pool
    return other


async def _psycopg_connection(stack: AsyncExitStack, pool: Any) -> Any:
    from psycopg_pool import PoolTimeout

    spares = vars(pool).setdefault(_ATTRIBUTE, threading.Semaphore(_PSYCOPG_SPARES))
    end = time.monotonic() + pool.timeout
    while True:
        try:
            return await _enter(stack, pool.connection(_PSYCOPG_WAIT_SECONDS))
        except PoolTimeout:
            if spares.acquire(blocking=False):
                break
            if time.monotonic() > end:
                raise
    stack.callback(spares.release)
    address, options = [
        await resolved(one() if callable(one) else one) for one in (pool.conninfo, pool.kwargs)
    ]
    connection = await resolved(pool.connection_class.connect(address, **(options or {})))
    stack.push_async_callback(_close, connection)
    if pool._configure:
        await resolved(pool._configure(connection))
    return connection
