"""How a function of a saga has ended, where Python does not say so by a value or an exception."""

from __future__ import annotations

from ..barrier import Refused


def refusal_in(error: BaseException) -> Refused | None:
    """The first refusal of a group, as `asyncio.TaskGroup` raises it, that has only refusals."""
    if isinstance(error, Refused):
        return error
    if not any(kind.__name__ == "BaseExceptionGroup" for kind in type(error).__mro__):
        return None
    refusals = [*map(refusal_in, getattr(error, "exceptions", [None]))]
    return None if None in refusals else refusals[0]
