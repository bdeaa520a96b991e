"""What a call raises. `HandfastError` means that it had no effect; `Unknown` that it may have."""

from __future__ import annotations

import math
from datetime import timedelta
from typing import TYPE_CHECKING, Any, NamedTuple

from ._fields.durations import to_seconds

if TYPE_CHECKING:
    from .wire import BranchView, Problem, Transaction

# 136 years, and so beyond every deadline. The node cannot read every number.
_RETRY_AFTER_SECONDS_MAX = 2**32


class _Picklable(Exception):
    """Crosses processes, as in a task queue, whatever its constructor takes."""

    def __reduce__(self) -> tuple[Any, ...]:
        return Exception.__new__, (type(self),), {**self.__dict__, "args": self.args}


class HandfastError(_Picklable):
    """The call failed, and had no effect."""


class Unknown(_Picklable):
    """The call may or may not have had its effect.

    This is no `HandfastError`, so that code which handles a failure never takes it for one.
    For a transaction, `gid` is what to ask for, and `ask_at` is where.
    """

    def __init__(
        self,
        why: str,
        *,
        gid: str | None = None,
        ask_at: str | None = None,
        transaction: Transaction | None = None,
    ) -> None:
        message = f"the outcome of `{gid}` is not known: {why}" if gid else why
        for one in transaction.get("branches", ()) if transaction else ():
            if one.get("state") == "working" and (answer := one.get("last_answer")):
                message += f"; the last answer of `{one['name']}`: {answer}"
                break
        super().__init__(message)
        self.why = why
        self.gid = gid
        self.ask_at = ask_at
        self.transaction = transaction


class Paused(Unknown):
    """`step` has used up its retries, and the run waits for an operator. It may still commit.

    `exception` is the text of the step's last failure.
    """

    def __init__(self, transaction: Transaction, branch: BranchView, ask_at: str) -> None:
        gid = transaction["gid"]
        self.step = branch["name"]
        self.exception = branch.get("last_answer", "")
        why = f"it is paused at `{self.step}` until `handfast tx retry {gid}`: {self.exception}"
        super().__init__(why, gid=gid, ask_at=ask_at, transaction=transaction)


class AlreadyCommitted(_Picklable):
    """An earlier run under this gid has committed, so the block does not run again.

    This is no `HandfastError`: the work is done. `transaction` has its outputs.
    """

    def __init__(self, transaction: Transaction) -> None:
        super().__init__(f"`{transaction['gid']}` has committed in an earlier run")
        self.gid = transaction["gid"]
        self.transaction = transaction


class Aborted(HandfastError):
    """The transaction has aborted. If `retryable`, the same work may succeed under a new gid."""

    def __init__(self, transaction: Transaction) -> None:
        reason: dict[str, Any] = dict(transaction.get("reason") or {})
        self.gid = transaction["gid"]
        self.transaction = transaction
        self.code: str = reason.get("code", "aborted")
        self.message: str = reason.get("message", "no reason is recorded")
        self.branch: str | None = reason.get("branch")
        self.cure: str | None = reason.get("cure")
        self.body: Any = reason.get("body")
        self.retryable: bool = reason.get("retryable", False)
        where = f" at `{self.branch}`" if self.branch else ""
        self._summary = f"`{self.gid}` has aborted{where}: {self.message} ({self.code})"
        super().__init__(self._summary)
        # Without a timeline, the node dates only the abort that a repeated begin has met.
        if "decided_at_ms" in transaction and "timeline" not in transaction:
            self._mark_as_earlier("a new gid")

    def _mark_as_earlier(self, cure: str) -> None:
        earlier = f"This is the gid's earlier answer, and nothing ran again: to retry, use {cure}"
        self.args = (f"{self._summary}. {earlier}",)


class JoinRefused(HandfastError):
    """A called service must not work for this request. Respond with `status` and `problem`.

    `code` is `bad_call`, `bad_ticket`, `repeated_call` or `late_call`.
    """

    def __init__(self, status: int, code: str, detail: str, cure: str) -> None:
        super().__init__(f"{detail} ({code})")
        self.status = status
        self.code = code
        self.problem: Problem = {
            "type": "about:blank",
            "status": status,
            "code": code,
            "title": "The call cannot join its transaction.",
            "detail": detail,
            "cure": cure,
            "retryable": False,
        }


class OpenRuns(NamedTuple):
    """A version of a saga that has open runs, with its functions and some of their gids."""

    saga: str
    version: int
    steps: list[str]
    gids: list[str]

    def __str__(self) -> str:
        return (
            f"this process lacks `{self.saga}@{self.version}` ({', '.join(self.steps)}), "
            f"which has open runs, such as {', '.join(self.gids)}"
        )


class MissingHandlers(HandfastError):
    """Open runs need functions that this process lacks, so it must not start."""

    code = "missing_handlers"

    def __init__(self, missing: list[OpenRuns]) -> None:
        cure = "Keep these versions mounted until their runs have ended."
        super().__init__(f"{'; '.join(map(str, missing))} ({self.code}) Cure: {cure}")
        self.missing = missing


class Unreadable(HandfastError):
    """A decider cannot read a stored event, so its stream cannot be loaded."""

    def __init__(self, position: int, why: str) -> None:
        super().__init__(f"the event at position {position} cannot be read: {why}")
        self.position = position


class IdTaken(HandfastError):
    """The id of a command belongs to an earlier command for another `stream`."""

    def __init__(self, id: str, stream: str) -> None:
        super().__init__(f"the command id `{id}` was used for the stream `{stream}`")
        self.stream = stream


class LockLost(_Picklable):
    """The lock was lost, so another may have held it while the block ran.

    This is no `HandfastError`: the block's work may be done, in part or in whole.
    """

    def __init__(self, lock: str, why: str) -> None:
        super().__init__(f"the lock `{lock}` is lost: {why}")
        self.lock = lock
        self.why = why


class Refused(Exception):
    """Raise it in the work to refuse a call for business reasons. `body` is sent as JSON.

    The work is rolled back. The refusal of a do or try is final.
    """

    def __init__(self, body: object = None) -> None:
        super().__init__(body)
        self.body = body


class RetryLater(_Picklable):
    """Raise it in a step, undo or delivery to be called again, no sooner than `after`.

    `after` is seconds, a `timedelta`, or a text such as `"30s"`. The node waits at least 100 ms,
    and at most until the run's deadline. A step uses no attempt for it.
    The function's database transaction is rolled back.
    """

    def __init__(self, after: float | timedelta | str, message: str = "") -> None:
        self.after = to_seconds(after, "after")
        """In seconds."""
        if math.isinf(self.after):
            raise ValueError("`after` is infinite: give the time until the next call")
        super().__init__(message or f"call again after {self.after:g} s")

    @property
    def _after_ms(self) -> int:
        return round(min(self.after, _RETRY_AFTER_SECONDS_MAX) * 1000)


class Unreachable(HandfastError):
    """No node answered, and the request was not sent or only reads."""


class NotHandfast(HandfastError):
    """What answers at the address is not a Handfast node."""


class ProblemError(HandfastError):
    """The node's own refusal. docs/errors.md explains each `code`."""

    def __init__(self, problem: Problem, status: int) -> None:
        self.problem = problem
        self.status = status
        self.code = problem["code"]
        self.detail = problem["detail"]
        self.cure = problem.get("cure")
        self.retryable = problem.get("retryable", False)
        cure = f" Cure: {self.cure}" if self.cure else ""
        super().__init__(f"{self.detail} ({self.code}){cure}")


class BadRequest(ProblemError):
    """The request is wrong, or not possible in the current state."""


class LockHeld(BadRequest):
    """Others held the lock for the whole wait."""


class TooLate(BadRequest):
    """The run no longer waits for this signal or reply, or it is too late to cancel."""


class Forbidden(ProblemError):
    """The token is missing or unknown, or its role does not allow the request."""


class NotFound(ProblemError):
    """The node knows nothing of that name."""


class Busy(ProblemError):
    """The node cannot take the request now, even after retries."""


class Broken(ProblemError):
    """The node reports a fault of its own."""


def error_of(problem: Problem, status: int) -> ProblemError:
    """The error for a node's answer."""
    if kind := {"lock_held": LockHeld, "too_late": TooLate}.get(problem["code"]):
        return kind(problem, status)
    kinds = {401: Forbidden, 403: Forbidden, 404: NotFound, 429: Busy, 503: Busy}
    return kinds.get(status, Broken if status >= 500 else BadRequest)(problem, status)
