"""Finds pydantic's secrets, which must not reach the node."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from .._models import attributes, is_excluded, is_secret

CAUSE_AND_CURE = (
    "the node stores and shows every input and output: pass an id, and read the secret in the "
    "function that needs it"
)


def paths_in(value: Any, place: str, outer: tuple[Any, ...] = ()) -> Iterator[str]:
    """The secrets that would be part of the value's JSON."""
    if is_secret(type(value)):
        yield place
        return
    if isinstance(value, list | tuple | set | frozenset):
        fields: Mapping[Any, Any] = dict(enumerate(value))
    else:
        fields = value if isinstance(value, Mapping) else attributes(value) or {}
    if not fields or any(value is one for one in outer):
        return
    for name, item in fields.items():
        if not is_excluded(type(value), name):
            yield from paths_in(item, f"{place}.{name}", (*outer, value))
