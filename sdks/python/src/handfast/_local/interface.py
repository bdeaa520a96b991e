"""The methods that a block needs of a session or connection, and helpers for the adapters."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Awaitable, Callable
from typing import Any, Protocol, cast

from .. import wire
from .._db.connection import adapt
from .._db.driver_errors import is_mysql_disconnect
from .._db.quick_begin import LeasedSession, QuickBegin
from .table_locks import TableLocks
from .watch import Watch

_log = logging.getLogger("handfast")

IN_TESTS = "in a test that rolls back, use `handfast.testing.recording()`"

AskOutcome = Callable[[], Awaitable[bool]]
"""Whether a transaction has committed. Raises while that is not known."""


class Local(Protocol):
    """A session or connection, for the length of one block."""

    @property
    def db(self) -> Any:
        """The library's own object."""

    @property
    def driver(self) -> Any:
        """The driver's own connection, once the transaction has begun."""

    @property
    def database(self) -> str:
        """`postgres`, `mysql`, or the library's name of another database."""

    @property
    def watch(self) -> Watch:
        """Its savepoints, and whether it has ended."""

    async def check(self, *, may_adopt: bool = False) -> None:
        """Raises `ValueError` if a transaction is open already.

        With `may_adopt`, an adapter may accept one that has only read, and `begin` continues it.
        """

    async def begin(self, session: wire.Session | None) -> None:
        """Begins a transaction that the application cannot commit, as a branch if given."""

    async def undo_begin(self) -> None:
        """After a failed `begin`, lets `roll_back` keep a connection that it would close."""

    def has_lost_settings(self, error: Exception) -> bool:
        """Whether an error has ended the application's connection, which the library replaces."""

    async def begin_reading(self, statements: list[str]) -> None:
        """Begins a transaction in a snapshot. It ends with `end_reading` and `roll_back`."""

    def end_reading(self) -> bool:
        """Whether all that the application has read since is of that snapshot."""

    async def send(self, statements: list[str]) -> None:
        """Sends each statement by itself, as it is."""

    async def flush(self) -> bool:
        """Sends the work that the library has held back. Raises if any work is lost.

        Returns whether listeners may have run, which can give work to other sessions.
        """

    async def prepare(self) -> None:
        """Prepares the branch.

        A session with `commit` keeps its connection, until `commit_prepared` or `release`.
        Any other resets or closes it if the node asks for that.
        """

    async def commit_prepared(self) -> None:
        """Sends the session's `commit`, outside a transaction."""

    async def decide(self, statements: list[str]) -> None:
        """Commits a branch that has not prepared. An error may come before or after the commit."""

    async def release(self) -> None:
        """Leaves the branch to the node, and runs no hook. It never rolls back a prepared one."""

    async def commit(self) -> None:
        """Commits a transaction that is no branch."""

    async def settle(self) -> None:
        """Lets the library do what it does after a commit."""

    async def roll_back(self) -> None:
        """Gives up, if it is certain that nothing commits. A connection that cannot is closed."""

    async def abandon(self, ask: AskOutcome) -> None:
        """Frees the connection while the outcome is unknown, and runs no hook of the library."""


async def roll_back(local: Local) -> None:
    """Never raises an error of the library."""
    try:
        await local.roll_back()
    except Exception:
        _log.debug("a connection was closed, since it could not roll back", exc_info=True)


async def abandon(local: Local, ask: AskOutcome) -> None:
    """Never raises an error of the library."""
    try:
        await local.abandon(ask)
    except Exception:
        _log.debug("a connection could not be freed", exc_info=True)


async def release(local: Local) -> None:
    """Never raises an error of the library."""
    try:
        await local.release()
    except Exception:
        _log.debug("a connection could not be released", exc_info=True)


def in_use(cure: str) -> ValueError:
    return ValueError(f"the connection is in a transaction already: {cure}")


def begin_statements(session: wire.Session | None) -> list[str]:
    """Without PostgreSQL's `BEGIN`, which the libraries send themselves."""
    return [text for text in session["begin"] if text != "BEGIN"] if session else []


def send_begin(
    session: wire.Session | None, driver: object, send: Callable[[list[str]], None]
) -> None:
    """`driver` is the driver's own connection, on which `send` sends."""
    if session and isinstance(quick := cast(LeasedSession, session).get("quick_begin"), QuickBegin):
        quick.send(driver, send, session["begin"])
    else:
        send(begin_statements(session))


def table_locks_of(session: wire.Session | None, db: Any, *, is_first: bool) -> TableLocks | None:
    """`db` is the connection on which the session has begun."""
    if not session or session["database"] != "postgres":
        return None
    begin = begin_statements(session)
    return TableLocks(adapt(db), lambda again: again.run(begin), is_first=is_first)


def as_one_query(statements: list[str]) -> list[str]:
    """Saves round trips where PostgreSQL gets a string without parameters as a simple query."""
    return [";".join(statements)] if statements else []


def send_undo(session: wire.Session, send: Callable[[list[str]], None]) -> None:
    """Takes back what a failed `begin` has done on MariaDB or MySQL."""
    try:
        send(session["rollback"])
    except Exception as error:
        if is_mysql_disconnect(error):
            raise
        # Before `XA START`, it may have taken the branch's lock. After it, `ROLLBACK` fails.
        send(["ROLLBACK", f"DO RELEASE_LOCK('{session['id']}')"])


def has_rolled_back(session: wire.Session, driver: Any) -> bool:
    """Ends a branch on MariaDB or MySQL that has not prepared, so that its connection can be kept.

    It goes past the library, which sends nothing in a transaction that it takes for failed.
    """
    end, *others = session["rollback"]
    try:
        with contextlib.closing(driver.cursor()) as cursor:
            # After a deadlock, the branch has ended already.
            with contextlib.suppress(Exception):
                cursor.execute(end)
            for text in others:
                cursor.execute(text)
    except Exception:
        _log.debug("a connection is closed, since it could not roll back", exc_info=True)
        return False
    return bool(others)


def has_reset(session: wire.Session, send: Callable[[list[str]], None]) -> bool:
    """Whether a connection that has prepared can be kept, although the session says `close`."""
    if not session.get("reset"):
        return False
    try:
        send(session["reset"])
    except Exception:
        _log.debug("a connection is closed, since it could not be reset", exc_info=True)
        return False
    return True
