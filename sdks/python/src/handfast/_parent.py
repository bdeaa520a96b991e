"""The run whose step is running. It becomes the parent of the sagas that the step starts, and a
bulk restart leaves those to it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_gid: ContextVar[str | None] = ContextVar("handfast_parent", default=None)


@contextmanager
def as_parent(gid: str | None) -> Iterator[None]:
    token = _gid.set(gid)
    try:
        yield
    finally:
        _gid.reset(token)


def current_parent() -> str | None:
    return _gid.get()
