"""The run whose step is running. It becomes the parent of the sagas that the step starts, and a
bulk restart leaves those to it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass


@dataclass
class _Parent:
    gid: str | None


_current: ContextVar[_Parent | None] = ContextVar("handfast_parent", default=None)


@contextmanager
def as_parent(gid: str | None) -> Iterator[None]:
    parent = _Parent(gid)
    token = _current.set(parent)
    try:
        yield
    finally:
        # A pool's thread that began in the step keeps a copy of the context for all its later work.
        parent.gid = None
        _current.reset(token)


def current_parent() -> str | None:
    parent = _current.get()
    return parent.gid if parent else None
