"""The text of a row. It is checked here, because a bad row would only fail after the commit."""

from __future__ import annotations

import functools
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from .. import json, wire
from .._fields import durations, keywords
from .._fields.labels import Labels, label_texts
from .._limits import (
    DELAY_MS_MAX,
    DEPTH_MAX,
    INPUT_BYTES_MAX,
    KEY_BYTES_MAX,
    LABEL_BYTES_MAX,
    LABELS_MAX,
    NAME_BYTES_MAX,
    REASON_BYTES_MAX,
    REQUEST_BYTES_MAX,
    SIGNAL_DATA_BYTES_MAX,
)
from .._link.node_calls import present
from .._parent import current_parent
from ..branches import AnyCall, Delivers, exact
from ..saga import Duration, Saga
from ..template import Template, literal

_VERSION_MAX = 2**32 - 1
_DELAY_MAX = timedelta(milliseconds=DELAY_MS_MAX)
_NAME = re.compile(rf"[A-Za-z0-9._:-]{{1,{NAME_BYTES_MAX}}}")
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_NOT_ASCII = re.compile(r"[^\x00-\x7f]+")
_STRING_OR_BRACKET = re.compile(r'"(?:[^"\\]++|\\.)*+"|[\[\]{}]')
_MESSAGE_KEYS = ("type", "subject", "key", "to", "correlationid", "causationid")
_TOO_DEEP = (
    f"the request has more than {DEPTH_MAX} nested lists and objects, which the node cannot read: "
    "flatten the data"
)
_RFC_3339 = re.compile(r"\d{4}-\d\d-\d\d[Tt ]\d\d:\d\d:\d\d(\.\d+)?([Zz]|[+-]\d\d:\d\d)")


def _refusing_recursion[**P](write: Callable[P, str]) -> Callable[P, str]:
    """Data can be too deep for Python, before its depth is measured."""

    @functools.wraps(write)
    def checked(*args: P.args, **kwargs: P.kwargs) -> str:
        try:
            return write(*args, **kwargs)
        except RecursionError:
            raise ValueError(_TOO_DEEP) from None

    return checked


@_refusing_recursion
def start(
    saga: str | Saga,
    input: Any,
    gid: str,
    version: int | None,
    labels: Labels | None,
    delay: Duration | None,
) -> str:
    if version is not None and (type(version) is not int or not 1 <= version <= _VERSION_MAX):
        raise ValueError("`version` is a whole number from 1")
    marked_route = None
    if isinstance(saga, Saga):
        if version not in (None, saga.version):
            raise ValueError(f"`{saga}` runs only with its own version")
        name, version = saga.name, saga.version
        input = saga._checked_input(input)
        marked_route = saga._headers().get("handfast-marked-route")
    else:
        name = _name(saga, "the saga's name")
        # This converts a framework's values, and escapes nothing.
        input = literal(input)
    if input is not None:
        input_json = json.dumps(input)
        if not input_json.startswith("{"):
            raise TypeError("`input` must be an object: put the value into a field of a dict")
        _check_size("`input`", input_json, INPUT_BYTES_MAX)
    request = present(
        start=name,
        gid=_name(gid, "`gid`"),
        input=input,
        version=version,
        labels=_labels(labels),
        marked_route=marked_route,
        parent=current_parent(),
    )
    return _text(request | _delay_field(delay))


@_refusing_recursion
def signal(gid: str, name: str, data: Any) -> str:
    name = _name(name, "the signal's name")
    data = literal(data)
    _check_size("the signal's `data`", json.dumps(data), SIGNAL_DATA_BYTES_MAX)
    return _text(present(signal=name, gid=_name(gid, "`gid`"), data=data))


def cancel(gid: str, reason: str | None) -> str:
    if reason := _optional_str(reason, "`reason`"):
        # A refusal would let the run go on. The decoder drops a character that is cut in two.
        reason = _utf8(reason, "`reason`")[:REASON_BYTES_MAX].decode(errors="ignore")
    return _text(present(cancel=_name(gid, "`gid`"), reason=reason))


class _DeliveryBranch(Delivers[wire.Branch]):
    """Reads the arguments of `deliver` as a block does."""

    def _add_branch(self, branch: wire.Branch) -> wire.Branch:
        return branch


@_refusing_recursion
def delivery(
    resource: str,
    what: AnyCall | wire.Message,
    data: Any,
    gid: str,
    labels: Labels | None,
    delay: Duration | None,
    **options: Any,
) -> str:
    if not isinstance(what, str | Mapping | Template):
        raise TypeError('`what` is a call such as "POST /mails", or the type of a message')
    branch = _DeliveryBranch().deliver(resource, what, data, name="deliver", **options)
    fields: dict[str, Any] = dict(exact(literal(branch)))
    del fields["name"], fields["kind"]
    _check_delivery(fields)
    if delay is not None and "until" in fields:
        raise ValueError("a delivery has `delay` or `until`: remove one")
    request = present(
        deliver=_name(fields.pop("resource", None), "`resource`"),
        gid=_name(gid, "`gid`"),
        labels=_labels(labels),
    )
    return _text(request | fields | _delay_field(delay))


def _check_delivery(fields: Mapping[str, Any]) -> None:
    _check_key(fields.get("order_key"), "`order_key`")
    if (until := _optional_str(fields.get("until"), "`until`")) is not None:
        _check_until(until)
    message = fields.get("message", {})
    for key in _MESSAGE_KEYS:
        # A plain message needs no type.
        if not (key == "type" and message.get("format") == "plain" and not message.get(key)):
            _check_key(message.get(key), f"`message.{key}`")
    known = {"do": wire.CallObject, "message": wire.Message, "responses": wire.Responses}
    for field, kind in known.items():
        if isinstance(value := fields.get(field), Mapping):
            place = "the call" if field == "do" else f"`{field}`"
            keywords.check(value, kind.__annotations__, place)


def _check_key(value: object, place: str) -> None:
    if (key := _optional_str(value, place)) is None:
        return
    if not 1 <= len(_utf8(key, place)) <= KEY_BYTES_MAX or _CONTROL.search(key):
        raise ValueError(f"{place} must be 1 to {KEY_BYTES_MAX} bytes, without control characters")


def _check_until(until: str) -> None:
    try:
        time = datetime.fromisoformat(until.upper()) if _RFC_3339.fullmatch(until) else None
    except ValueError:
        time = None
    if time is None:
        raise ValueError("`until` is no time: use a datetime, or a text like 2030-01-31T08:00:00Z")
    if time - datetime.now(UTC) > _DELAY_MAX:
        raise ValueError(f"`until` is more than {_DELAY_MAX.days} days away: give an earlier time")


def _delay_field(delay: Duration | None) -> dict[str, Any]:
    field = durations.delay_field(delay)
    if durations.seconds_of(field, "delay", 0) > _DELAY_MAX.total_seconds():
        raise ValueError(f"`delay` is more than {_DELAY_MAX.days} days: give a shorter one")
    return field


def _optional_str(value: object, place: str) -> str | None:
    if not isinstance(value, str | None):
        raise TypeError(f"{place} has the type {type(value).__name__}: give a str")
    return value


def _name(value: object, place: str) -> str:
    name = _optional_str(value, place)
    if name is None or not _NAME.fullmatch(name):
        raise ValueError(f"{place} must be 1 to {NAME_BYTES_MAX} letters, digits and . _ - :")
    return name


def _labels(labels: Labels | None) -> dict[str, str] | None:
    if not labels:
        return None
    # An empty text stays, because it removes the definition's label of that name.
    texts = label_texts(labels)
    given = {name: text for name, text in texts.items() if text}
    if len(given) > LABELS_MAX:
        raise ValueError(f"there are {len(given)} labels: give at most {LABELS_MAX}")
    for name, text in given.items():
        _name(name, f"the name of the label {name!r}")
        if (size := len(_utf8(text, f"the label `{name}`"))) > LABEL_BYTES_MAX:
            raise ValueError(f"the label `{name}` has {size} bytes: at most {LABEL_BYTES_MAX} fit")
    return texts or None


def _text(request: Mapping[str, Any]) -> str:
    """`dumps` refuses a `Template`, and escapes NUL, which PostgreSQL cannot store."""
    text = json.dumps(request)
    _check_depth(text)
    # ASCII is the same in the character sets of all connections and databases.
    text = _NOT_ASCII.sub(_escaped, text)
    _check_size("the request, with its escapes,", text, REQUEST_BYTES_MAX)
    return text


def _escaped(characters: re.Match[str]) -> str:
    _utf8(characters[0], "the request")
    units = characters[0].encode("utf-16-be")
    return "\\u" + units.hex(" ", 2).replace(" ", "\\u")


def _check_depth(text: str) -> None:
    if text.count("{") + text.count("[") <= DEPTH_MAX:
        return
    depth = 0
    for token in _STRING_OR_BRACKET.findall(text):
        depth += (token in ("{", "[")) - (token in ("}", "]"))
        if depth > DEPTH_MAX:
            raise ValueError(_TOO_DEEP)


def _check_size(place: str, text: str, bytes_max: int) -> None:
    if (size := len(_utf8(text, place))) > bytes_max:
        raise ValueError(
            f"{place} has {size} bytes as JSON, and the node takes at most {bytes_max}: "
            "store the data elsewhere, and send a reference"
        )


def _utf8(text: str, place: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise ValueError(f"{place} has a lone surrogate, which UTF-8 lacks: remove it") from None
