"""The text of a row. It is checked here, because a bad row would only fail after the commit."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from .. import json, wire
from .._fields import durations, keywords
from .._fields.labels import Labels, label_texts
from .._link.node_calls import present
from .._parent import current_parent
from ..branches import AnyCall, Delivers, exact
from ..saga import Duration, Saga
from ..template import Template, literal

REQUEST_BYTES_MAX = 1 << 20
_LABELS_MAX = 8
_LABEL_BYTES_MAX = 256
_VERSION_MAX = 2**32 - 1
_NAME = re.compile(r"[A-Za-z0-9._:-]{1,64}")
_RFC_3339 = re.compile(r"\d{4}-\d\d-\d\d[Tt ]\d\d:\d\d:\d\d(\.\d+)?([Zz]|[+-]\d\d:\d\d)")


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
    request = present(
        start=name,
        gid=_name(gid, "`gid`"),
        input=input,
        version=version,
        labels=_labels(labels),
        marked_route=marked_route,
        parent=current_parent(),
    )
    return _text(request | durations.delay_field(delay))


def signal(gid: str, name: str, data: Any) -> str:
    name = _name(name, "the signal's name")
    return _text(present(signal=name, gid=_name(gid, "`gid`"), data=literal(data)))


def cancel(gid: str, reason: str | None) -> str:
    return _text(present(cancel=_name(gid, "`gid`"), reason=_optional_str(reason, "`reason`")))


class _DeliveryBranch(Delivers[wire.Branch]):
    """Reads the arguments of `deliver` as a block does."""

    def _add_branch(self, branch: wire.Branch) -> wire.Branch:
        return branch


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
    return _text(request | fields | durations.delay_field(delay))


def _check_delivery(fields: Mapping[str, Any]) -> None:
    _optional_str(fields.get("order_key"), "`order_key`")
    until = _optional_str(fields.get("until"), "`until`")
    if until is not None and not _RFC_3339.fullmatch(until):
        raise ValueError("`until` is no time: use a datetime, or a text like 2030-01-31T08:00:00Z")
    known = {"do": wire.CallObject, "message": wire.Message, "responses": wire.Responses}
    for field, kind in known.items():
        if isinstance(value := fields.get(field), Mapping):
            place = "the call" if field == "do" else f"`{field}`"
            keywords.check(value, kind.__annotations__, place)


def _optional_str(value: object, place: str) -> str | None:
    if not isinstance(value, str | None):
        raise TypeError(f"{place} has the type {type(value).__name__}: give a str")
    return value


def _name(value: object, place: str) -> str:
    name = _optional_str(value, place)
    if name is None or not _NAME.fullmatch(name):
        raise ValueError(f"{place} must be 1 to 64 letters, digits and . _ - :")
    return name


def _labels(labels: Labels | None) -> dict[str, str] | None:
    if not labels:
        return None
    # An empty text stays, because it removes the definition's label of that name.
    texts = label_texts(labels)
    given = {name: text for name, text in texts.items() if text}
    if len(given) > _LABELS_MAX:
        raise ValueError(f"there are {len(given)} labels: give at most {_LABELS_MAX}")
    for name, text in given.items():
        _name(name, f"the name of the label {name!r}")
        if (size := _utf8_size(text)) > _LABEL_BYTES_MAX:
            raise ValueError(f"the label `{name}` has {size} bytes: at most {_LABEL_BYTES_MAX} fit")
    return texts or None


def _text(request: Mapping[str, Any]) -> str:
    """`dumps` refuses a `Template`, and escapes NUL, which PostgreSQL cannot store."""
    text = json.dumps(request)
    if (size := _utf8_size(text)) > REQUEST_BYTES_MAX:
        raise ValueError(
            f"the request has {size} bytes, and the node reads at most {REQUEST_BYTES_MAX}: "
            "store the data elsewhere, and send a reference"
        )
    return text


def _utf8_size(text: str) -> int:
    try:
        return len(text.encode())
    except UnicodeEncodeError:
        raise ValueError("a text has a lone surrogate, which UTF-8 lacks: remove it") from None
