"""The shorter `begin` of a lease on MariaDB, for connections that its full one has set up."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from .. import wire
from .driver_errors import needs_full_begin


class QuickBegin(NamedTuple):
    """It is never tried blindly: the application's listeners and logs would see each refusal."""

    statements: list[str]
    is_ready: WeakKeyDictionary[Any, bool]
    """By the connections of a lease. False for one that lost its set-up, as by a pool's reset."""

    def send(self, driver: object, send: Callable[[list[str]], None], full: list[str]) -> None:
        try:
            is_ready = self.is_ready.get(driver)
        except TypeError:
            # A class that is written in C may take no weak reference.
            return send(full)
        if is_ready:
            try:
                return send(self.statements)
            except Exception as error:
                if not needs_full_begin(error):
                    raise
                self.is_ready[driver] = False
        send(full)
        self.is_ready.setdefault(driver, True)
        return None


class LeasedSession(wire.Session, total=False):
    quick_begin: QuickBegin
