"""Runs the queries and generators in a handler's result inside the block.

The framework would run them after the prepare, when they no longer see the block's writes.
"""

from __future__ import annotations

import sys
from types import GeneratorType
from typing import Any

from . import streamed_body

_SQLALCHEMY_TYPES = [
    ("sqlalchemy.orm", "Query"),
    ("sqlalchemy", "Result"),
    ("sqlalchemy", "ScalarResult"),
    ("sqlalchemy", "MappingResult"),
]


def _imported(module: str, name: str) -> Any:
    """The class, or a value for `isinstance` that matches nothing."""
    return getattr(sys.modules.get(module), name, ())


def read_all(result: Any) -> Any:
    """Returns the result with a list for each lazy part. Its lists and dicts change in place."""
    lazy = (GeneratorType, map, filter, *(_imported(*one) for one in _SQLALCHEMY_TYPES))
    query_set = _imported("django.db.models", "QuerySet")

    def read(value: Any) -> Any:
        if isinstance(value, lazy):
            value = streamed_body.read(value)
        if isinstance(value, (dict, list)):
            for key, part in value.items() if isinstance(value, dict) else enumerate(value):
                if (whole := read(part)) is not part:
                    value[key] = whole
        elif isinstance(value, query_set):
            # It keeps its rows, and a renderer may need its type.
            len(value)
        return value

    return read(result)
