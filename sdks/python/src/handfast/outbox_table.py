"""The table behind `with_commit`: to create it, and to read it in tests without a node."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from . import json, wire
from ._db.connection import USE_ASYNC, Db, finish
from ._db.sql import OUTBOX
from ._db.tables import create_table
from ._fields.durations import seconds_of
from ._outbox.table import adapt_for_outbox, select

__all__ = [
    "Cancel",
    "Delivery",
    "Request",
    "Signal",
    "Start",
    "install",
    "install_async",
    "read",
    "read_async",
]


@dataclass(frozen=True, kw_only=True)
class Start:
    """The start of a run. `version` is `None` for the last one, and `delay` is in seconds."""

    saga: str
    gid: str | None = None
    input: Any = None
    version: int | None = None
    labels: dict[str, str] = field(default_factory=dict)
    delay: float | None = None
    marked_route: str | None = None
    """The `prefix` of a saga that is served on a route."""


@dataclass(frozen=True, kw_only=True)
class Signal:
    """A signal to the run `gid`."""

    gid: str
    name: str
    data: Any = None


@dataclass(frozen=True, kw_only=True)
class Cancel:
    """The cancellation of the run `gid`."""

    gid: str
    reason: str | None = None


@dataclass(frozen=True, kw_only=True)
class Delivery:
    """It has a `call` or a `message`, as in the API. `delay` is in seconds."""

    resource: str
    gid: str | None = None
    call: wire.CallObject | None = None
    message: wire.Message | None = None
    order_key: str | None = None
    delay: float | None = None
    until: str | None = None
    retry: wire.Retry | None = None
    responses: wire.Responses | None = None
    labels: dict[str, str] = field(default_factory=dict)


Request = Start | Signal | Cancel | Delivery

# For the field that names each kind of request: its class, and the attribute for that field.
_KINDS: dict[str, tuple[type[Request], str]] = {
    "start": (Start, "saga"),
    "signal": (Signal, "name"),
    "cancel": (Cancel, "gid"),
    "deliver": (Delivery, "resource"),
}


def install(db: Any) -> None:
    """Creates the tables of `handfast outbox schema`, unless they exist. The caller commits."""
    finish(create_table(_blocking(db), OUTBOX))


async def install_async(db: Any) -> None:
    """As `install`, for asyncio."""
    await create_table(adapt_for_outbox(db), OUTBOX)


def read(db: Any) -> list[Request]:
    """The requests that `db` sees, also its own uncommitted ones, in the order of their rows.

    A node deletes the rows that it has taken. Raises `ValueError` for a row that is no request.
    """
    return [_parse(text) for text in finish(select(_blocking(db)))]


async def read_async(db: Any) -> list[Request]:
    """As `read`, for asyncio."""
    return [_parse(text) for text in await select(adapt_for_outbox(db))]


def _blocking(connection: Any) -> Db:
    db = adapt_for_outbox(connection)
    if db.is_async:
        raise TypeError(USE_ASYNC)
    return db


def _parse(text: str) -> Request:
    fields = json.loads(text)
    kinds = fields.keys() & _KINDS.keys() if isinstance(fields, dict) else set()
    if len(kinds) != 1:
        raise ValueError(f"a row needs exactly one of {', '.join(_KINDS)}: {text[:200]}")
    [kind] = kinds
    make, attribute = _KINDS[kind]
    fields[attribute] = fields.pop(kind)
    if fields.keys() & {"delay", "delay_ms"}:
        fields["delay"] = seconds_of(fields, "delay", 0)
        fields.pop("delay_ms", None)
    if (call := fields.pop("do", None)) is not None:
        fields["call"] = {"call": call} if isinstance(call, str) else call
    try:
        return make(**fields)
    except TypeError as error:
        raise ValueError(f"a row is no request: {error}") from None
