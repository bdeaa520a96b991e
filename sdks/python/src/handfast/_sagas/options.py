"""The options of sagas and steps that are no fields of a branch."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import Any, get_args

from .. import wire
from .._fields import durations, keywords
from ..template import Template

Duration = float | timedelta | str
"""Seconds, a `timedelta`, or a text with a unit such as `"10m"`."""

CONCURRENCY_MAX = 4096
_ROUTE_TIMEOUT_SECONDS_MAX = 60
_WORKER_TIMEOUT_SECONDS_MAX = 86_400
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


def with_timeout(
    retry: dict[str, Any], timeout: Duration, name: str, in_workers: bool
) -> dict[str, Any]:
    seconds, place = durations.to_seconds(timeout, "timeout"), f"`timeout` of `{name}`"
    if retry.keys() & {"call", "call_ms"}:
        raise ValueError(f"{place} means the same as the `call` of its retries: remove one")
    if not 0.001 <= seconds <= _WORKER_TIMEOUT_SECONDS_MAX:
        raise ValueError(f"{place} is 1 ms to 1 day: for a longer job, `wait` for a signal")
    if not in_workers and seconds > _ROUTE_TIMEOUT_SECONDS_MAX:
        raise ValueError(
            f"{place} is longer than the {_ROUTE_TIMEOUT_SECONDS_MAX} s that a request to a route "
            "may take: declare a new version without `resource`, and run it in a worker"
        )
    return {**retry, "call_ms": round(seconds * 1000)}
