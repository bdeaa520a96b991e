"""How a function of a saga has ended, where Python does not say so by a value or an exception."""

from __future__ import annotations

import concurrent.futures
import dataclasses
import inspect
from collections import deque
from collections.abc import ValuesView
from functools import partial
from typing import Any

from ..barrier import Refused


def refusal_in(error: BaseException) -> Refused | None:
    """The first refusal of a group, as `asyncio.TaskGroup` raises it, that has only refusals."""
    if isinstance(error, Refused):
        return error
    if not any(kind.__name__ == "BaseExceptionGroup" for kind in type(error).__mro__):
        return None
    refusals = [*map(refusal_in, getattr(error, "exceptions", [None]))]
    return None if None in refusals else refusals[0]


def may_be_unfinished(result: Any, *, is_undo: bool) -> bool:
    """Whether a value stands for work that has not run yet, or that has failed."""
    if isinstance(result, dict):
        result = [*result.items()]
    if isinstance(result, list | tuple | set | deque | ValuesView):
        return any(may_be_unfinished(one, is_undo=is_undo) for one in result)
    if isinstance(result, BaseException | concurrent.futures.Future | map | filter | partial):
        return True
    if inspect.isgenerator(result) or inspect.isasyncgen(result) or inspect.isawaitable(result):
        return True
    if inspect.isfunction(result) or inspect.ismethod(result):
        return True
    if type(result).__module__ == "itertools" or _has_error_field(result):
        return True
    status = getattr(result, "status_code", None) or getattr(result, "status", None)
    is_gone = is_undo and status in (404, 410)
    return isinstance(status, int) and status >= 400 and not is_gone


def _has_error_field(result: Any) -> bool:
    """It looks no deeper, and loads no field, because the dataclass may be a row of an ORM."""
    fields = getattr(result, "__dict__", {}) if dataclasses.is_dataclass(result) else {}
    return any(
        isinstance(one, BaseException)
        for field in fields.values()
        for one in (field if isinstance(field, list | tuple) else [field])
    )
