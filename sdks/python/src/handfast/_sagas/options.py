"""The options of sagas and steps that are no fields of a branch."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, get_args

from .. import wire
from .._fields import keywords
from ..template import Template

CONCURRENCY_MAX = 4096
_QUEUE_CONCURRENCY_MAX = 10_000


def check_concurrency(value: object, place: str, most: int = CONCURRENCY_MAX) -> None:
    if type(value) is not int or not 1 <= value <= most:
        raise ValueError(f"{place} is a whole number from 1 to {most}")


def checked_queue(queue: object) -> dict[str, Any]:
    """A copy without the fields that are `None`."""
    if not isinstance(queue, Mapping):
        raise TypeError('`queue` is a dictionary: write `queue={"concurrency": 5}`')
    keywords.check(queue, wire.QueueOptions.__annotations__, "`queue`")
    fields = {name: value for name, value in queue.items() if value is not None}
    if not fields:
        raise ValueError("`queue` is empty: give it `key`, `concurrency` or both")
    if not isinstance(fields.get("key", ""), str | Template):
        raise TypeError('`key` of `queue` is a template, such as `Template("{{input.tenant}}")`')
    if "concurrency" in fields:
        check_concurrency(fields["concurrency"], "`concurrency` of `queue`", _QUEUE_CONCURRENCY_MAX)
    return fields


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
