"""The event or command that a participant gets, from the event store or from a broker."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import unquote

from .. import json
from .._call import BadCall, Call, one
from ..events import Event

# How the headers of a CloudEvent in binary mode begin: in Kafka, NATS and AMQP.
_ATTRIBUTE = re.compile(r"(?:ce[_-]|cloudevents[_:])(.+)")
_REPLY_TO = "handfast-reply-to"


class BadMessage(ValueError):
    """The message is not a CloudEvent, or not a command. It will fail again."""


@dataclass(frozen=True)
class Incoming:
    """An event or command. Two with the same `source` and `id` are the same."""

    source: str
    id: str
    type: str
    data: Any = None
    subject: str | None = None
    """What it is about. In the event store, the stream."""
    correlationid: str | None = None
    call: Call | None = None
    """The call, if this is a command."""
    reply_to: str | None = None
    stored: Event | None = field(default=None, repr=False)
    """The whole event, if it is from the event store."""

    @classmethod
    def of(cls, event: Event) -> Incoming:
        """An event of the event store."""
        metadata = event.metadata if isinstance(event.metadata, Mapping) else {}
        source, id = _text(metadata, "source") or "", event.id
        if id is None:
            # After a restore, another event can have this position, but not at the same time.
            source, id = f"stored:{event.at_ms}", str(event.position)
        correlationid = _text(metadata, "correlationid")
        return cls(source, id, event.type, event.data, event.stream, correlationid, stored=event)

    @classmethod
    def read(
        cls, body: bytes | str, headers: Mapping[str, Any] | Iterable[tuple[str, Any]] | None = None
    ) -> Incoming:
        """Reads a message that your broker's client has received, or raises `BadMessage`.

        It must be a CloudEvent with JSON data, in structured or binary mode.
        """
        items = headers.items() if isinstance(headers, Mapping) else headers or ()
        found = [
            (
                name.lower(),
                value.decode(errors="replace") if isinstance(value, bytes) else str(value),
            )
            for name, value in items
            if value is not None
        ]
        fields = _fields(body, found)
        if "data_base64" in fields:
            raise BadMessage("the message has `data_base64`: send JSON in `data`")
        for name in ("specversion", "id", "source", "type"):
            if _text(fields, name) is None:
                cure = "send a CloudEvent, or make an `Incoming` yourself"
                raise BadMessage(f"the message has no `{name}`: {cure}")
        needed = fields["source"], fields["id"], fields["type"], fields.get("data")
        optional = _text(fields, "subject"), _text(fields, "correlationid")
        return cls(*needed, *optional, *_command(found))


def _fields(body: bytes | str, headers: list[tuple[str, str]]) -> Mapping[str, Any]:
    fields = {
        found[1]: unquote(value) if name.startswith("ce-") else value
        for name, value in headers
        if (found := _ATTRIBUTE.fullmatch(name))
    }
    try:
        value = json.loads(body) if body else None
    except ValueError:
        raise BadMessage("the body of the message is not JSON") from None
    kind = dict(headers).get("content-type", "")
    if "specversion" in fields and not kind.startswith("application/cloudevents"):
        return {**fields, "data": value}
    return value if isinstance(value, dict) else {}


def _command(headers: list[tuple[str, str]]) -> tuple[Call | None, str | None]:
    if _REPLY_TO not in dict(headers):
        return None, None
    try:
        call, reply_to = Call.from_headers(headers), one(headers, _REPLY_TO)
    except BadCall as bad:
        raise BadMessage(str(bad)) from None
    if call.kind not in ("do", "undo"):
        raise BadMessage("`handfast-call` of a command must be do or undo")
    return call, reply_to


def _text(fields: Mapping[str, Any], name: str) -> str | None:
    value = fields.get(name)
    return value if isinstance(value, str) and value else None
