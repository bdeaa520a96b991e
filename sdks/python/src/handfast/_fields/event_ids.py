"""Tells the event ids that the SDK has generated from those that the application has chosen."""

from __future__ import annotations

from collections.abc import Mapping


class GeneratedId(str):
    """The default id of a `NewEvent`."""

    __slots__ = ()


def has_generated_id(event: object) -> bool:
    return isinstance(event, Mapping) and isinstance(event.get("id"), GeneratedId)
