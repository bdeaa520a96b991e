"""Warns of a saga that the client starts inside a block, whose rollback the run would survive."""

from __future__ import annotations

import logging
import weakref
from contextvars import ContextVar
from typing import Protocol

from ..saga import Saga


class _Block(Protocol):
    _is_open: bool


# Nothing resets it, because a framework may end a block in another context.
_entered: ContextVar[tuple[weakref.ref[_Block], ...]] = ContextVar("handfast_blocks", default=())
_warned_sagas: set[str] = set()


def _still_open() -> list[weakref.ref[_Block]]:
    return [one for one in _entered.get() if (block := one()) and block._is_open]


def note_entered(block: _Block) -> None:
    _entered.set((*_still_open(), weakref.ref(block)))


def warn_of_start(saga: str | Saga) -> None:
    name = saga.name if isinstance(saga, Saga) else saga
    if _still_open() and name not in _warned_sagas:
        _warned_sagas.add(name)
        logging.getLogger("handfast").warning(
            "the client starts `%s` inside a block, so the run goes on even if the block rolls "
            "back: to start it with the commit, call `tx.start_saga`",
            name,
        )
