"""Durations. The API has two fields for each: `within` with a unit, and `within_ms`."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import Any, SupportsFloat

OF_REQUEST = ("timeout", "deadline", "lock_wait")
OF_BRANCH = ("delay", "within", "reply_within", "statement_timeout", "lock_timeout")
OF_POLL = ("every", "within")
OF_RETRY = ("within", "first", "cap", "call")

_PART = re.compile(r"([0-9]+(?:\.[0-9]+)?)\s*([a-zµ]+)\s*")
_NAMES_OF_UNITS = {
    1e-6: "ns nsec nanos",
    1e-3: "us µs usec",
    1: "ms msec millis",
    1_000: "s sec secs second seconds",
    60_000: "m min mins minute minutes",
    3_600_000: "h hr hrs hour hours",
    86_400_000: "d day days",
    604_800_000: "w wk wks week weeks",
    2_630_016_000: "month months",
    31_557_600_000: "y yr yrs year years",
}
# Exactly the node's units, so that a text means the same whoever reads it.
_UNITS_MS = {name: ms for ms, names in _NAMES_OF_UNITS.items() for name in names.split()}


def in_api_form(fields: Mapping[str, Any], names: Iterable[str]) -> dict[str, Any]:
    """Moves the seconds or the `timedelta` in each of these fields to its `_ms` field."""
    sent = dict(fields)
    for name in names:
        time = sent.get(name)
        seconds = time.total_seconds() if isinstance(time, timedelta) else time
        # `isinstance` with a protocol is slow, and each block comes here.
        if seconds is not None and hasattr(seconds, "__float__"):
            del sent[name]
            # A method's default for `deadline` must not replace the caller's `deadline_ms`.
            sent.setdefault(f"{name}_ms", round(float(seconds) * 1000))
    return sent


def seconds_of(fields: Mapping[str, Any], name: str, default_ms: float) -> float:
    """A duration in either form. Only the node can read a template, so that gives the default."""
    text = fields.get(name)
    ms = parsed_ms(text.strip()) if isinstance(text, str) else fields.get(f"{name}_ms")
    return float(default_ms if ms is None else ms) / 1000


def to_seconds(time: float | timedelta | str, name: str) -> float:
    """Reads a duration that the SDK itself must know. `name` is its option."""
    if isinstance(time, timedelta):
        time = time.total_seconds()
    elif isinstance(time, str) and (ms := parsed_ms(time.strip())) is not None:
        time = ms / 1000
    if not isinstance(time, SupportsFloat) or not float(time) >= 0:
        raise ValueError(
            f"`{name}` is no duration: use seconds, a timedelta, or a text like 1h30m, "
            "with the units ms, s, m, h, d, w, months or y"
        )
    return float(time)


def delay_field(delay: float | timedelta | str | None) -> dict[str, Any]:
    """The checked `delay` of a request that takes no template. The node reads a text itself."""
    if delay is None:
        return {}
    seconds = to_seconds(delay, "delay")
    if math.isinf(seconds):
        raise ValueError("`delay` is infinite: give the time until the work may begin")
    return {"delay": delay} if isinstance(delay, str) else {"delay_ms": round(seconds * 1000)}


def parsed_ms(text: str) -> float | None:
    if not text or _PART.sub("", text):
        return None
    parts = _PART.findall(text)
    if any(unit not in _UNITS_MS for _, unit in parts):
        return None
    return sum(float(count) * _UNITS_MS[unit] for count, unit in parts)
