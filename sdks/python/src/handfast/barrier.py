"""The barrier makes a local transaction safe against repeated, late and reordered calls.

It writes a row for the branch in the same transaction as the work, so the row exists if and
only if the work was done. Calls of one branch lock this row, and run one after the other.

`db` is a session or connection of SQLAlchemy, Django, psycopg, PyMySQL, mysqlclient or sqlite3,
within a transaction. The caller commits it.
"""

from __future__ import annotations

import enum
import time
from collections.abc import Awaitable, Callable
from dataclasses import astuple, dataclass, replace
from datetime import timedelta
from typing import Any, Literal

from . import json
from ._call import LOCAL, BadCall, Call, Kind
from ._db.connection import Db, adapt, adapt_blocking, blocking, finish, resolved
from ._db.sql import BARRIER
from ._db.tables import create_table
from ._local.guards import Reopen, guarded_handler
from .errors import Refused
from .fence import FencedOff

__all__ = [
    "ANSWER_BYTES_MAX",
    "LATER",
    "PRUNE_MAX",
    "BadCall",
    "BarrierError",
    "Call",
    "Late",
    "Marked",
    "Refused",
    "Settled",
    "ask",
    "ask_async",
    "install",
    "install_async",
    "mark",
    "mark_async",
    "prune",
    "prune_async",
    "run",
    "run_async",
]

ANSWER_BYTES_MAX = 64 * 1024
PRUNE_MAX = 1000

State = Literal["done", "refused", "empty", "late", "missing", "contradicted", "accepted"]
_STATUS = {"done": 200, "empty": 200, "refused": 409, "late": 409, "accepted": 202}
# Is in `ended_answer` while work runs, so others see it only if the work commits by itself.
_UNFINISHED = b"unfinished"


class _Later(enum.Enum):
    LATER = enum.auto()


LATER = _Later.LATER
"""Return it from a work that has only stored a job. The call gets 202, and counts as not done."""


class BarrierError(Exception):
    """The call has no result. Roll back."""


class Late(BarrierError):
    """Handfast has asked for this mark before, and has dropped the message."""


class Marked(BarrierError):
    """A transaction with this mark has committed already, so this one is a duplicate."""


@dataclass(frozen=True)
class Settled:
    """The result of a call. Commit in every case, and then respond."""

    state: State
    body: bytes = b""
    """The response of the work, as JSON."""
    repeated: bool = False
    """Whether an earlier call recorded the response."""

    @property
    def status(self) -> int:
        """The HTTP status for Handfast: 200, 202 (accepted), 409 (refused) or 412 (stuck)."""
        return _STATUS.get(self.state, 412)


@dataclass
class _Row:
    begun: str | None = None
    begun_answer: bytes | None = None
    ended: str | None = None
    ended_answer: bytes | None = None

    def meet(self, kind: Kind) -> Settled | None:
        """Applies the rules, which may change the row. `None` means that the work must run."""
        if kind == "ask" and self.begun is None:
            self.begun = "barred"
            return Settled("refused")
        if kind in ("do", "try", "ask"):
            if self.begun is None:
                return None
            is_undone = self.begun == "done" and self.ended == "undone"
            if (self.begun == "barred" or is_undone) and kind != "ask":
                return Settled("late")
            state: State = "done" if self.begun == "done" else "refused"
            return Settled(state, self.begun_answer or b"", repeated=True)
        if self.ended == _end_of(kind):
            return Settled("done", self.ended_answer or b"", repeated=True)
        if self.ended is not None:
            is_empty = self.ended == "empty" and kind != "confirm"
            return Settled("empty" if is_empty else "contradicted")
        if self.begun == "done":
            return None
        if kind == "confirm":
            return Settled("missing")
        self.begun, self.ended = self.begun or "barred", "empty"
        return Settled("empty")

    def record(self, kind: Kind, settled: Settled) -> None:
        # What follows the decision must succeed in the end, so its refusal is not final.
        if kind in ("do", "try") and settled.state != "accepted":
            self.begun, self.begun_answer = settled.state, settled.body
        elif settled.state == "done":
            self.ended, self.ended_answer = _end_of(kind), settled.body


def _end_of(kind: Kind) -> str:
    return "confirmed" if kind == "confirm" else "undone"


def install(db: Any) -> None:
    """Creates the barrier's table, unless it exists. Several processes may do so at once."""
    finish(_install(adapt_blocking(db)))


async def install_async(db: Any) -> None:
    """As `install`, for asyncio."""
    await _install(adapt(db))


def run(call: Call, db: Any, work: Callable[[], object]) -> Settled:
    """Runs the work of a call, unless it was done before or must not be done.

    The work returns its response (a JSON value, bytes of JSON, or `None`) or `LATER`, or raises
    `Refused`. It must not commit or roll back. After any other error, roll back and send 5xx.
    """
    return finish(_run(call, adapt_blocking(db), blocking(work)))


async def run_async(call: Call, db: Any, work: Callable[[], Awaitable[object]]) -> Settled:
    """As `run`, for asyncio."""
    return await _run(call, adapt(db), work)


def mark(gid: str, db: Any) -> None:
    """Ties a prepared message to this transaction: it is delivered if and only if this commits.

    After `Late` or `Marked`, the transaction must not commit.
    """
    finish(_mark(gid, adapt_blocking(db)))


async def mark_async(gid: str, db: Any) -> None:
    """As `mark`, for asyncio."""
    await _mark(gid, adapt(db))


def ask(gid: str, db: Any) -> Settled:
    """Whether the transaction with this mark has committed (`done`), or never will (`refused`).

    If it is still open, this waits for its end.
    """
    return run(Call(gid, LOCAL, "ask"), db, lambda: None)


async def ask_async(gid: str, db: Any) -> Settled:
    """As `ask`, for asyncio."""
    return await _run(Call(gid, LOCAL, "ask"), adapt(db), lambda: None)


def prune(db: Any, older_than: timedelta) -> int:
    """Deletes up to `PRUNE_MAX` rows that have had no call for so long, and returns how many.

    After that a late do runs again, so keep rows longer than any transaction may be stuck.
    The time that a run may wait does not count: its rows are kept that much longer.
    """
    return finish(_prune(adapt_blocking(db), older_than))


async def prune_async(db: Any, older_than: timedelta) -> int:
    """As `prune`, for asyncio."""
    return await _prune(adapt(db), older_than)


async def _install(db: Db) -> None:
    await create_table(db, BARRIER)


async def _run(call: Call, db: Db, work: Callable[[], object]) -> Settled:
    async def run(*_: object) -> object:
        async with guarded_handler(db):
            return await resolved(work())

    return await _run_step(call, db, run)


async def _run_step(
    call: Call,
    db: Db,
    work: Callable[[bytes | None, Reopen], Awaitable[object]],
    *,
    marks: bool = False,
) -> Settled:
    """The work gets the recorded response of the branch's do, if that is done, and `reopen`.

    With `marks`, a commit that no guard can see, as in a procedure, stops all later calls.
    """

    async def reopen(again: Db, savepoint: str) -> None:
        if await _claim(call, again) != row:
            raise BarrierError("another call of this branch has ended meanwhile")
        await again.run([f"SAVEPOINT {savepoint}"])
        await _write(call, again, replace(row, ended_answer=_UNFINISHED) if marks else row)

    async def run() -> object:
        async with db.savepoint():
            if marks:
                await _write(call, db, replace(row, ended_answer=_UNFINISHED))
            answer = await work(row.begun_answer if row.begun == "done" else None, reopen)
            return answer if answer is LATER else _encoded(answer)

    row = await _claim(call, db)
    before = astuple(row)
    settled = row.meet(call.kind)
    if settled is None:
        settled = await _settle(run)
        row.record(call.kind, settled)
    if astuple(row) != before or (marks and settled.state == "accepted"):
        await _write(call, db, row)
    return settled


async def _settle(work: Callable[[], Awaitable[object]]) -> Settled:
    try:
        answer = await work()
    except Refused as refused:
        # An exception is no JSON, so the refusal would become a failure and be retried.
        is_error = isinstance(refused.body, BaseException)
        return Settled("refused", _encoded(str(refused.body) if is_error else refused.body))
    except FencedOff as old:
        return Settled("refused", _encoded({"code": "fenced_off", "detail": str(old)}))
    return Settled("accepted") if answer is LATER else Settled("done", _encoded(answer))


async def _mark(gid: str, db: Db) -> None:
    call = Call(gid, LOCAL, "do")
    row = await _claim(call, db)
    if row.begun == "done":
        raise Marked(f"a local transaction of `{gid}` has committed already")
    if row.begun is not None:
        raise Late(f"the local transaction of `{gid}` comes after Handfast asked for it")
    await _write(call, db, _Row("done", b""))


async def _prune(db: Db, older_than: timedelta) -> int:
    before_ms = _now_ms() - int(older_than.total_seconds() * 1000)
    result = await db.run(BARRIER[db.dialect]["prune"], before_ms, PRUNE_MAX)
    return len(result.rows) or max(result.changed, 0)


async def _claim(call: Call, db: Db) -> _Row:
    # The row ages only from the end of the run's waits, because an undo may need it then.
    sql, now = BARRIER[db.dialect], _now_ms() + call.keep_ms
    if db.dialect == "mysql":
        result = await db.run(sql["claim"], call.gid, call.branch, now, now)
        await db.require_transaction()
        if result.changed == 1:
            return _Row()
        result = await db.run(sql["read"], call.gid, call.branch)
    else:
        result = await db.run(sql["claim"], call.gid, call.branch, now)
        await db.require_transaction()
    begun, begun_answer, ended, ended_answer = result.rows[0]
    begun, ended = (text.decode() if isinstance(text, bytes) else text for text in (begun, ended))
    if begun not in (None, "done", "refused", "barred"):
        raise BarrierError(f"the barrier's table holds an unknown state `{begun}`")
    if ended not in (None, "undone", "empty", "confirmed"):
        raise BarrierError(f"the barrier's table holds an unknown state `{ended}`")
    # Another run would repeat that part, and an empty undo would leave it.
    if ended is None and _bytes(ended_answer) == _UNFINISHED:
        raise BarrierError(
            "an earlier attempt has committed a part of its work by itself, as a procedure with "
            "COMMIT does: remove that commit, take that part back, and set `ended_answer` to NULL "
            f"in `handfast_barrier` for the gid `{call.gid}` and the branch `{call.branch}`"
        )
    return _Row(begun, _bytes(begun_answer), ended, _bytes(ended_answer))


async def _write(call: Call, db: Db, row: _Row) -> None:
    result = await db.run(BARRIER[db.dialect]["write"], *astuple(row), call.gid, call.branch)
    if (len(result.rows) or result.changed) != 1:
        raise BarrierError("the transaction ended while the work ran: it must not roll back")


def _bytes(column: Any) -> bytes | None:
    return None if column is None else bytes(column)


def _encoded(answer: object) -> bytes:
    if answer is None:
        return b""
    body = answer if isinstance(answer, bytes) else json.dumps(answer).encode()
    if len(body) > ANSWER_BYTES_MAX:
        raise BarrierError(f"the response has {len(body)} bytes, more than {ANSWER_BYTES_MAX}")
    return body


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
