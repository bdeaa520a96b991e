"""The values that a web framework's JSON encoder takes, and `json.dumps` does not."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Set
from datetime import date, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any
from uuid import UUID

from ._models import is_model

_WRITTEN_BY_SDK = (int, float, type(None), Decimal, UUID, date, time)


def converted(value: Any) -> Any:
    """Returns `value` itself unless a library that the application has imported knows its type."""
    # An iterator would be empty when a block is retried.
    if isinstance(value, (*_WRITTEN_BY_SDK, Iterator)):
        return value
    if is_model(type(value)):
        return value.model_dump(mode="json", by_alias=True)
    django = sys.modules.get("django.utils.functional")
    if django and isinstance(value, (django.Promise, timedelta)):
        from django.core.serializers.json import DjangoJSONEncoder

        return DjangoJSONEncoder().default(value)
    # `jsonable_encoder` would also write any object's attributes, and an expired row as `{}`.
    encoders = getattr(sys.modules.get("fastapi.encoders"), "ENCODERS_BY_TYPE", {})
    if encoders and isinstance(value, PurePath):
        return str(value)
    for kind in type(value).__mro__:
        if kind in encoders:
            # A repeated request must have the same content in another process.
            return sorted(value, key=repr) if isinstance(value, Set) else encoders[kind](value)
    return value
