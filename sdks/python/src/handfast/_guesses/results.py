"""Returned values that count as failures. A declined payment can have these shapes."""

from __future__ import annotations

import concurrent.futures
import dataclasses
import inspect
from collections import deque
from collections.abc import ValuesView
from functools import partial
from typing import Any


def has_error_status(result: object) -> bool:
    """Whether it has the form of Flask's `return body, 409`."""
    match result:
        case tuple([_, int(status), *_]):
            return 400 <= status < 600
    return False


def may_be_unfinished(result: Any, *, is_undo: bool, outer: tuple[Any, ...] = ()) -> bool:
    """Whether a value stands for work that has not run yet, or that has failed."""
    if any(result is one for one in outer):
        return False
    outer = (*outer, result)
    if isinstance(result, dict):
        result = [*result.items()]
    if isinstance(result, list | tuple | set | deque | ValuesView):
        return any(may_be_unfinished(one, is_undo=is_undo, outer=outer) for one in result)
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
