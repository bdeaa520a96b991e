"""The options of sagas and steps that are no fields of a branch."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, get_args

CONCURRENCY_MAX = 4096


def check_concurrency(value: object, place: str) -> None:
    if type(value) is not int or not 1 <= value <= CONCURRENCY_MAX:
        raise ValueError(f"{place} is a whole number from 1 to {CONCURRENCY_MAX}")


def check_choice(value: object, literal: Any, place: str) -> None:
    if value is not None and value not in get_args(literal):
        choices = " or ".join(map(repr, get_args(literal)))
        raise ValueError(f"{place} is {value!r}: write {choices}")


def merged(first: Mapping[str, Any], second: Mapping[str, Any]) -> dict[str, Any]:
    """Merges at every depth, and changes neither, because sagas may share their `defaults`."""
    result = dict(first)
    for name, value in second.items():
        result[name] = merged(first.get(name, {}), value) if isinstance(value, Mapping) else value
    return result
