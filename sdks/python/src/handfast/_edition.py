"""The option `edition`, which has one value and no effect."""

from __future__ import annotations

EDITION = 2027

KEYS_FROM_NODE = {"handfast-keys": "node"}
"""Tells the node that a function's key comes from its call, so an edition cannot change it."""


def check_edition(edition: object) -> None:
    if edition is not None and not (type(edition) is int and edition == EDITION):
        raise ValueError(f"`edition` is {edition!r}, but the only edition is {EDITION}: remove it")
