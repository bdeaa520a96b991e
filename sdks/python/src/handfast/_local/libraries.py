"""Chooses the adapter for a session or connection."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from typing import Any

from .._db.connection import _libraries
from .interface import Local


@functools.cache
def _finder(library: str) -> Callable[[Any], tuple[Local, bool] | None]:
    """Kept, because an import is slow even if its module is loaded."""
    if library == "sqlalchemy":
        from .sqlalchemy import find
    elif library == "psycopg":
        from .psycopg import find
    else:
        from .django import find
    return find


def local_of(db: Any, is_async: bool) -> Local:
    """Looks only at libraries that the application has imported."""
    for library in ("sqlalchemy", "psycopg", "django.db"):
        if library in sys.modules and (found := _finder(library)(db)):
            break
    else:
        raise TypeError(
            f"a {type(db).__name__} cannot take part: pass a session or connection of SQLAlchemy, "
            "a connection of psycopg 3, or a connection or alias of Django"
        )
    if found[1] != is_async:
        kind, client = ("asyncio", "AsyncHandfast") if found[1] else ("blocking", "Handfast")
        raise TypeError(f"this {type(db).__name__} is {kind}: use it with `{client}`")
    return found[0]


def savepoint_in(local: Local) -> Local:
    """The test mode's adapter for a session or connection whose transaction is open."""
    libraries = _libraries(local.db)
    if "sqlalchemy" in libraries:
        from . import sqlalchemy_savepoint

        return sqlalchemy_savepoint.InSavepoint(local.db)
    if "psycopg" in libraries:
        from . import psycopg

        return psycopg.InSavepoint(local.db)
    from . import django

    return django.InSavepoint(local.db)
