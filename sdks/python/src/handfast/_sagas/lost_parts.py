"""Marks an output of which JSON could not hold a part, so that its undo does not run without it.

All other readers get `None` for that part.
"""

from __future__ import annotations

from typing import Any

from .._guesses import nothing

_FIELD = "handfast.lost"


def marked(tree: Any) -> Any:
    """`tree` has `None` in place of each lost part. A list can have marks only in its items."""
    if isinstance(tree, list):
        return [marked(item) for item in tree]
    fields = nothing.MARK if tree is None else tree
    return {**fields, _FIELD: True} if isinstance(fields, dict) else tree


def is_marked(tree: Any) -> bool:
    if isinstance(tree, list):
        return any(map(is_marked, tree))
    return isinstance(tree, dict) and _FIELD in tree


def unmarked(tree: Any) -> Any:
    """Also removes the mark of a function that has returned nothing."""
    if not is_marked(tree):
        return nothing.unmarked(tree)
    if isinstance(tree, list):
        return [unmarked(item) for item in tree]
    return nothing.unmarked({name: item for name, item in tree.items() if name != _FIELD})
