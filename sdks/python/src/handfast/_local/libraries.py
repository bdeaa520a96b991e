"""Chooses the adapter for a session or connection."""

from __future__ import annotations

import sys
from typing import Any

from .interface import Local


def local_of(db: Any, is_async: bool) -> Local:
    """Looks only at libraries that the application has imported."""
    found: tuple[Local, bool] | None = None
    if "sqlalchemy" in sys.modules:
        from . import sqlalchemy

        found = sqlalchemy.find(db)
    if found is None and "psycopg" in sys.modules:
        from . import psycopg

        found = psycopg.find(db)
    if found is None and "django.db" in sys.modules:
        from . import django

        found = django.find(db)
    if found is None:
        raise TypeError(
            f"a {type(db).__name__} cannot take part: pass a session or connection of SQLAlchemy, "
            "a connection of psycopg 3, or a connection or alias of Django"
        )
    if found[1] != is_async:
        kind, client = ("asyncio", "AsyncHandfast") if found[1] else ("blocking", "Handfast")
        raise TypeError(f"this {type(db).__name__} is {kind}: use it with `{client}`")
    return found[0]
