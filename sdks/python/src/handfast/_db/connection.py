"""The user's own database connection, whatever its library.

Each flow on a connection is written once, as a coroutine. On a blocking connection such a
coroutine never suspends, so `finish` runs it without an event loop.
"""

from __future__ import annotations

import functools
import inspect
import re
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager, suppress
from typing import Any, NamedTuple

from .session_events import only_for_work
from .sql import BARRIER

_DRIVERS = {
    "psycopg": "postgres",
    "psycopg2": "postgres",
    "pymysql": "mysql",
    "MySQLdb": "mysql",
    "sqlite3": "sqlite",
}
_VENDORS = {"postgresql": "postgres", "mysql": "mysql", "mariadb": "mysql", "sqlite": "sqlite"}
IN_TRANSACTION = 1  # A flag of MySQL's protocol.
_PARAMETER = re.compile(r"\$\d+|\?")
ENDS_EARLY = (
    "the work commits together with the record that it is done: "
    "call `flush()` instead of `commit()`, and use a savepoint instead of `rollback()`"
)
USE_ASYNC = "this needs asyncio: use the function whose name ends in `_async`"


def finish[T](flow: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that awaits only blocking code."""
    try:
        flow.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    flow.close()
    raise TypeError(USE_ASYNC)


async def resolved(value: Any) -> Any:
    """The result of a call that may or may not be asynchronous."""
    return await value if value is not None and inspect.isawaitable(value) else value


async def handled(result: Any) -> None:
    """Awaits the result of an event's handler. Raises if the handler has not run at all."""
    result = await resolved(result)
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the handler returns a generator, which nobody runs: remove its `yield`")


def blocking(function: Callable[..., Any]) -> Callable[..., Any]:
    """The same function, which fails if it turns out to be asynchronous."""

    def call(*args: Any) -> Any:
        result = function(*args)
        if inspect.iscoroutine(result):
            result.close()
            raise TypeError(USE_ASYNC)
        return result

    return call


@functools.lru_cache(maxsize=128)
def _with_percent_signs(statement: str) -> str:
    return _PARAMETER.sub("%s", statement)


def _libraries(value: object) -> frozenset[str]:
    return _libraries_of_class(type(value).__mro__)


@functools.lru_cache(maxsize=64)
def _libraries_of_class(classes: tuple[type, ...]) -> frozenset[str]:
    return frozenset(kind.__module__.partition(".")[0] for kind in classes)


class Result(NamedTuple):
    """The result of a statement."""

    rows: list[tuple[Any, ...]]
    changed: int


class Db:
    """A connection of a DB-API driver, or psycopg's asynchronous one."""

    style = "format"

    def __init__(self, connection: Any, dialect: str) -> None:
        self.connection = connection
        self.dialect = dialect
        if dialect == "sqlite":
            self.style = "qmark"

    @property
    def libraries(self) -> frozenset[str]:
        """The packages that define the connection's class and its bases."""
        return _libraries(self.connection)

    @property
    def is_async(self) -> bool:
        return inspect.iscoroutinefunction(self.connection.commit)

    async def run(self, statements: Sequence[str], *params: object) -> Result:
        """Runs statements of `sql`, and returns the result of the last one."""
        result = Result([], 0)
        for text in statements:
            result = await self._execute(self._styled(text) if params else text, params)
        return result

    def _styled(self, text: str) -> str:
        return text if self.style in ("qmark", "numeric_dollar") else _with_percent_signs(text)

    def _cursor(self) -> Any:
        return self.connection.cursor()

    async def _execute(self, text: str, params: tuple[object, ...]) -> Result:
        cursor = self._cursor()
        try:
            await resolved(cursor.execute(text, params) if params else cursor.execute(text))
            rows = await resolved(cursor.fetchall()) if cursor.description else []
            # The user may have chosen rows that are dictionaries.
            rows = [tuple(row.values() if isinstance(row, dict) else row) for row in rows]
            return Result(rows, cursor.rowcount)
        finally:
            await resolved(cursor.close())

    async def in_transaction(self) -> bool:
        """Whether the statement that has just run is part of a transaction that is still open."""
        return _in_transaction(self.connection)

    async def has_sent(self) -> bool:
        """Whether the driver has begun the transaction, which most do at its first statement."""
        return await self.in_transaction()

    async def driver(self) -> Any:
        """The driver's own connection, beneath any library."""
        return self.connection

    async def require_transaction(self) -> None:
        if not await self.in_transaction():
            raise RuntimeError(
                "the connection commits each statement by itself: begin a transaction first"
            )

    @contextmanager
    def refusing(
        self, *methods: str, error: Callable[[], Exception] = lambda: RuntimeError(ENDS_EARLY)
    ) -> Iterator[None]:
        """In this block these methods raise, unless the driver's class is written in C."""

        def refuse(*_: object) -> None:
            raise error()

        attributes = getattr(self.connection, "__dict__", {})
        added = [name for name in methods if name not in attributes]
        attributes.update(dict.fromkeys(added, refuse))
        try:
            yield
        finally:
            for name in added:
                del attributes[name]

    @asynccontextmanager
    async def savepoint(self) -> AsyncIterator[None]:
        """A block whose changes are rolled back if it raises."""
        await self.run(BARRIER[self.dialect]["mark"])
        try:
            yield
        except Exception:
            await self.run(BARRIER[self.dialect]["take_back"])
            raise

    async def require_savepoint(self) -> None:
        """Raises if the transaction has ended since `savepoint`, as after a deadlock in MySQL."""
        await self.run(["RELEASE SAVEPOINT handfast_barrier"])

    async def blocking_objects(self) -> Any:
        """What the library's hooks attach to."""
        return self.connection

    async def for_hooks(self) -> tuple[Db, str]:
        """Inside `savepoint`: the connection as a hook can use it, and that savepoint's name."""
        return self, "handfast_barrier"


def _in_transaction(driver: Any) -> bool:
    if hasattr(driver, "in_transaction"):
        return bool(driver.in_transaction)
    if hasattr(driver, "is_in_transaction"):
        return bool(driver.is_in_transaction())
    if hasattr(getattr(driver, "info", None), "transaction_status"):
        return bool(driver.info.transaction_status)
    if hasattr(driver, "server_status"):
        return not driver.get_autocommit() or bool(driver.server_status & IN_TRANSACTION)
    return not (hasattr(driver, "get_autocommit") and driver.get_autocommit())


class _Django(Db):
    def __init__(self, connection: Any) -> None:
        super().__init__(connection, _vendor(connection.vendor))
        self.style = "format"

    async def in_transaction(self) -> bool:
        return bool(self.connection.in_atomic_block or not self.connection.get_autocommit())

    async def has_sent(self) -> bool:
        return _in_transaction(self.connection.connection)

    async def driver(self) -> Any:
        return self.connection.connection

    async def for_hooks(self) -> tuple[Db, str]:
        return self, self.connection.ops.quote_name(self.connection.savepoint_ids[-1])

    @contextmanager
    def refusing(self, *methods: str, error: object = None) -> Iterator[None]:
        # `atomic` refuses them already, and all threads share `django.db.connection`.
        yield

    @asynccontextmanager
    async def savepoint(self) -> AsyncIterator[None]:
        from django.db.transaction import atomic

        # Django's own savepoint also drops the block's `on_commit` callbacks.
        with atomic(using=self.connection.alias):
            yield

    async def require_savepoint(self) -> None:
        """The end of `savepoint` releases it."""


class _Alchemy(Db):
    def __init__(self, connection: Any) -> None:
        self._is_session = hasattr(connection, "get_bind")
        dialect = (bind_of(connection) if self._is_session else connection).dialect
        super().__init__(connection, _vendor(dialect.name))
        self.style = dialect.paramstyle

    async def _core(self) -> Any:
        return await resolved(self.connection.connection()) if self._is_session else self.connection

    async def _execute(self, text: str, params: tuple[object, ...]) -> Result:
        options = {"no_parameters": not params}
        core = await self._core()
        if core.dialect.driver == "aiomysql":
            # With PyMySQL 1.2 it cannot send bytes. Ours are JSON, and so are UTF-8.
            params = tuple(each.decode() if isinstance(each, bytes) else each for each in params)
        result = await resolved(core.exec_driver_sql(text, params or None, options))
        rows = [tuple(row) for row in result] if result.returns_rows else []
        return Result(rows, result.rowcount)

    async def in_transaction(self) -> bool:
        return _in_transaction(await self.driver())

    async def driver(self) -> Any:
        core = await self._core()
        return getattr(core, "sync_connection", core).connection.driver_connection

    @asynccontextmanager
    async def savepoint(self) -> AsyncIterator[None]:
        # SQLAlchemy's own savepoint also forgets the objects that the block has changed.
        async with AsyncExitStack() as stack:
            await _enter(stack, self.connection.begin_nested())
            yield

    async def require_savepoint(self) -> None:
        """The end of `savepoint` releases it."""

    async def blocking_objects(self) -> Any:
        """The session or connection, and its connection."""
        core = await self._core()
        core = getattr(core, "sync_connection", core)
        session = getattr(self.connection, "sync_session", self.connection)
        return session if self._is_session else core, core

    async def for_hooks(self) -> tuple[Db, str]:
        _, core = await self.blocking_objects()
        return _Alchemy(core), core.get_nested_transaction()._savepoint


def bind_of(session: Any) -> Any:
    """The engine or connection of a SQLAlchemy session."""
    from sqlalchemy.exc import UnboundExecutionError

    try:
        return session.get_bind()
    except UnboundExecutionError as error:
        cure = "use one session for each database, and give it that engine as its `bind`"
        raise UnboundExecutionError(f"the session has no single database: {cure}") from error


def _vendor(name: str) -> str:
    if name not in _VENDORS:
        raise TypeError(f"the database is {name}: use PostgreSQL, MariaDB, MySQL or SQLite")
    return _VENDORS[name]


def adapt(connection: Any) -> Db:
    """Recognises a connection or session."""
    libraries = _libraries(connection)
    if "sqlalchemy" in libraries and hasattr(connection, "begin_nested"):
        # A scoped session stands for the session of this thread or task.
        return _Alchemy(connection() if callable(connection) else connection)
    if "django" in libraries:
        return _Django(connection)
    for driver in libraries & _DRIVERS.keys():
        if hasattr(connection, "cursor"):
            return Db(connection, _DRIVERS[driver])
    raise TypeError(
        f"{type(connection).__name__} is not a connection: pass a session or connection of "
        "SQLAlchemy, Django, psycopg, PyMySQL, mysqlclient or sqlite3"
    )


def adapt_blocking(connection: Any) -> Db:
    """As `adapt`, for a flow that `finish` runs."""
    db = adapt(connection)
    if db.is_async:
        raise TypeError(USE_ASYNC)
    return db


def is_async_source(source: Any) -> bool:
    """Whether a source of transactions is for asyncio, as SQLAlchemy and psycopg name them."""
    names = (kind.__name__.lower() for kind in type(source).__mro__)
    is_named = any(name.startswith("async") for name in names)
    return is_named or inspect.iscoroutinefunction(source)


async def _enter(stack: AsyncExitStack, manager: Any) -> Any:
    if hasattr(manager, "__aenter__"):
        return await stack.enter_async_context(manager)
    return stack.enter_context(manager)


@asynccontextmanager
async def transaction_async(source: Any, *, for_barrier: bool = False) -> AsyncIterator[Any]:
    """A new transaction, which commits unless the block raises.

    `source` is an engine, session maker or scoped session of SQLAlchemy, the alias of a Django
    database, a pool of psycopg, or a function that opens a connection.
    With `for_barrier`, the commit hooks of a session run only for work in `Db.savepoint`.
    """
    async with AsyncExitStack() as stack:
        if isinstance(source, str):
            from django.db import connections
            from django.db.transaction import atomic

            stack.enter_context(atomic(using=source))
            yield connections[source]
        elif "sqlalchemy" in _libraries(source):
            until_after_commit = stack.enter_context(ExitStack())
            db = await _enter(stack, getattr(source, "session_factory", source).begin())
            if for_barrier and hasattr(db, "get_bind"):
                until_after_commit.enter_context(only_for_work(getattr(db, "sync_session", db)))
            stack.enter_context(_lent(db, source))
            yield db
        elif "psycopg_pool" in _libraries(source):
            connection = await _enter(stack, source.connection())
            await _enter(stack, connection.transaction())
            yield connection
        else:
            connection = await resolved(source())
            stack.push_async_callback(_close, connection)
            yield connection
            await resolved(connection.commit())


@contextmanager
def _lent(db: Any, source: Any) -> Iterator[None]:
    """A scoped session stands for the new session meanwhile, which later begins no more work."""
    with ExitStack() as stack:
        if hasattr(source, "session_factory"):
            registry = source.registry
            stack.callback(*[registry.set, registry()] if registry.has() else [registry.clear])
            registry.set(db)
        if hasattr(db, "get_bind"):
            stack.callback(setattr, getattr(db, "sync_session", db), "autobegin", False)
        yield


@asynccontextmanager
async def connection_async(source: Any) -> AsyncIterator[Any]:
    """A connection whose user may commit and roll back. What is left open commits at the end."""
    async with AsyncExitStack() as stack:
        if isinstance(source, str):
            from django.db import connections

            yield connections[source]
        elif "psycopg_pool" in _libraries(source):
            yield await _enter(stack, source.connection())
        elif "sqlalchemy" in _libraries(source):
            maker = getattr(source, "session_factory", source)
            db = await _enter(stack, maker() if callable(maker) else maker.connect())
            stack.enter_context(_lent(db, source))
            yield db
            await resolved(db.commit())
        else:
            yield await _enter(stack, transaction_async(source))


def release(source: Any) -> None:
    """Django keeps a connection for each thread, also a broken one, until a request ends."""
    if isinstance(source, str):
        from django.db import connections

        if not connections[source].in_atomic_block:
            with suppress(Exception):
                connections[source].close()


async def _close(connection: Any) -> None:
    # This rolls back what is not committed. Some drivers raise if the connection has broken.
    with suppress(Exception):
        await resolved(connection.close())


@contextmanager
def transaction(source: Any, *, for_barrier: bool = False) -> Iterator[Any]:
    """As `transaction_async`, for a blocking source."""
    if is_async_source(source):
        raise TypeError(USE_ASYNC)
    manager = transaction_async(source, for_barrier=for_barrier)
    with ExitStack() as stack:
        connection = finish(manager.__aenter__())
        stack.push(lambda kind, error, trace: finish(manager.__aexit__(kind, error, trace)))
        yield connection
