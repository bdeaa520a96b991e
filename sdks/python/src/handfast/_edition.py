"""An edition is a table of defaults. Other modules read the table, and never compare editions."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass

from . import wire

_log = logging.getLogger("handfast")


@dataclass(frozen=True)
class Defaults:
    """The values here are those of a program without an edition."""

    edition: int | None = None

    # Of a saga.
    on_exhausted: wire.OnExhausted = "abort"
    """The node applies it. The SDK only needs to know it."""
    has_uuid_keys: bool = False
    guesses_output_for_none: bool = True
    """Whether `_frozen.nothing` chooses the output of a function that has returned `None`."""

    # Of a client.
    literal_strings: bool = False
    """Only for requests: a client's edition never changes a stored definition."""
    start_without_node: bool = False
    remove_barrier_rows_after_seconds: float | None = None
    handle_errors: bool = False
    """Whether the idempotency middleware responds to `LockHeld` and `Busy`."""


RELEASED = Defaults()
_LATEST = Defaults(
    edition=2027,
    on_exhausted="pause",
    has_uuid_keys=True,
    guesses_output_for_none=False,
    literal_strings=True,
    start_without_node=True,
    remove_barrier_rows_after_seconds=3 * 86_400,
    handle_errors=True,
)


def defaults_of(edition: object) -> Defaults:
    if edition is None:
        return RELEASED
    if type(edition) is int and edition == _LATEST.edition:
        return _LATEST
    raise ValueError(
        f"this SDK knows no edition {edition!r}: write `edition={_LATEST.edition}`, or upgrade the "
        "SDK for a later edition"
    )


def log_if_missing(sagas: Mapping[str, Defaults], client: Defaults) -> None:
    """One line for a worker or a registration. `sagas` has their names with their versions."""
    names = [name for name, defaults in sagas.items() if defaults.edition is None]
    if client.edition is None:
        own = "its client" if len(names) == 1 else "their client"
        names.append(own if names else f"the client of {', '.join(sagas)}")
    if not names:
        return
    *others, last = names
    if others:
        lack = f"{', '.join(others)} and {last} have no edition, so they keep"
    else:
        lack = f"{last} has no edition, so it keeps"
    _log.warning('%s the older defaults: see "Editions" in the manual', lack)
