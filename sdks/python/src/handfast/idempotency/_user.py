"""The application's own answer to who sends a request."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from uuid import UUID

from .._db.connection import resolved

UserId = str | int | UUID | None


async def user_id(user: Callable[[Any], object] | None, environ_or_scope: Any) -> str | None:
    found = await resolved(user(environ_or_scope)) if user else None
    # All requests without a login would otherwise be one user's.
    if found is None or found == "":
        return None
    # The text of another object may be the same for all users, or new for each request.
    if isinstance(found, bool) or not isinstance(found, str | int | UUID):
        raise TypeError(
            f"`user` has returned a {type(found).__name__}: return the user's id as a str, int or "
            "UUID, or None if nobody is logged in"
        )
    return str(found)
