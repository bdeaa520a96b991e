"""How a function of a saga has ended, where Python does not say so by a value or an exception."""

from __future__ import annotations

from ..barrier import Refused
from ..errors import RetryLater


def refusal_in(error: BaseException) -> Refused | None:
    """The first refusal of a group, as `asyncio.TaskGroup` raises it, that has only refusals."""
    if isinstance(error, Refused):
        return error
    if not isinstance(error, BaseExceptionGroup):
        return None
    refusals = [*map(refusal_in, error.exceptions)]
    return None if None in refusals else refusals[0]


def retry_later_in(error: BaseException) -> RetryLater | None:
    """The longest wait of a group that has only `RetryLater`."""
    if isinstance(error, RetryLater):
        return error
    if not isinstance(error, BaseExceptionGroup):
        return None
    found = [*map(retry_later_in, error.exceptions)]
    return None if None in found else max(filter(None, found), key=lambda one: one.after)
