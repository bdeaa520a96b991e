"""The places of a request in which the node reads templates, and how strings are written there."""

from __future__ import annotations

import html
import json
import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, cast
from urllib.parse import quote

from .. import wire
from .._warnings import warn
from ..template import LiteralText, Template, TemplateWarning, escape, map_strings
from . import durations, keywords
from .event_ids import has_generated_id
from .labels import with_label_texts

Encode = Callable[[str], str]

_CALLS = ("do", "undo", "try", "confirm", "cancel")
_WITHOUT_SYNTAX = ("", "text/plain", "text/markdown", "application/octet-stream")
_WHOLE = re.compile(r"\{\{(.*)\}\}", re.DOTALL)
_CALENDAR_PROPERTY = re.compile(r'(?:[^\0":]|"[^\0"]*")*:')
# In event data the node leaves all other braces alone.
_READ_IN_EVENTS = re.compile(r"""\A\{\{[^{}]*\}\}\Z|\{\{\s*['"][{}]""")


class Strings:
    """Writes the strings of branches. With `is_literal`, plain strings are text."""

    def __init__(self, is_literal: bool) -> None:
        self._is_literal = is_literal

    def branch(self, branch: wire.Branch) -> wire.Branch:
        sent: dict[str, Any] = dict(branch)
        for field, value in sent.items():
            place = f"{branch.get('name')}.{field}"
            if field in _CALLS:
                sent[field] = self.call(value, place)
            elif field == "message":
                sent[field] = self.message(value, place)
            elif field == "until" or field in durations.OF_BRANCH:
                sent[field] = self._texts(value, place)
            elif field == "poll" and isinstance(value, Mapping):
                sent[field] = self._with_durations(self.call(value, place), durations.OF_POLL)
            elif field == "sql":
                sent[field] = self._statements(value, place, is_step=False)
            elif field == "events" and isinstance(value, (list, tuple)):
                sent[field] = [self._event(event, place) for event in value]
        return cast(wire.Branch, sent)

    def request(self, fields: dict[str, Any]) -> dict[str, Any]:
        """The fields of a request that begins a transaction."""
        keywords.check(fields, keywords.OF_REQUEST, "a transaction", ["traceparent"])
        fields = self._with_durations(with_label_texts(fields), durations.OF_REQUEST)
        ask = fields.get("ask")
        if not isinstance(ask, Mapping) or "call" not in ask:
            return fields
        return {**fields, "ask": {**ask, "call": self.call(ask["call"], "ask")}}

    def call(self, call: Any, place: str) -> Any:
        if not isinstance(call, Mapping):
            return self._texts(call, place, _in_path)
        encodings: dict[str, Encode] = {
            "call": _in_path,
            "headers": str,
            "body": _body_encoding(call),
        }
        sent = dict(call)
        for field, value in call.items():
            if field in encodings:
                sent[field] = self._texts(value, place, encodings[field])
            elif field == "message":
                sent[field] = self.message(value, place)
            elif field == "sql":
                sent[field] = self._statements(value, place, is_step=True)
        return sent

    def message(self, message: Any, place: str) -> Any:
        if not isinstance(message, Mapping):
            return message
        return {
            field: self._texts(value, place, _in_path if field == "path" else str)
            for field, value in message.items()
        }

    def _with_durations(self, fields: Mapping[str, Any], names: Sequence[str]) -> dict[str, Any]:
        sent = durations.in_api_form(fields, names)
        return {**sent, **{name: self._texts(sent[name], name) for name in names if name in sent}}

    def _texts(self, value: Any, place: str, encode: Encode = str) -> Any:
        return map_strings(value, partial(self._text, place=place, encode=encode))

    def _text(self, text: str | Template, place: str, encode: Encode = str) -> str:
        if isinstance(text, Template):
            return text.text(encode)
        if "{{" in text and not isinstance(text, LiteralText):
            self._note_braces(place)
        return escape(text) if self._is_text(text) else text

    def _note_braces(self, place: str) -> None:
        if not self._is_literal:
            _warn(
                f"a plain string in `{place}` contains `{{{{`, so the node reads it as a template: "
                "remove `literal_strings=False` from the client, and write `Template(…)`"
            )

    def _is_text(self, text: str) -> bool:
        return self._is_literal or isinstance(text, LiteralText)

    def _event(self, event: Any, place: str) -> Any:
        def write(text: str | Template) -> str:
            if isinstance(text, Template):
                if text.expressions:
                    _whole_expression(text, place)
                return text.text()
            return self._text(text, place) if _READ_IN_EVENTS.search(text) else text

        if not isinstance(event, Mapping):
            return event
        fields = [field for field in ("data", "metadata") if field in event]
        return {**event, **{field: map_strings(event[field], write) for field in fields}}

    def _statements(self, statements: Any, place: str, is_step: bool) -> Any:
        def statement(one: Any) -> Any:
            has_params = isinstance(one, (list, tuple)) and len(one) > 1
            if not (has_params and isinstance(one[1], (list, tuple))):
                return one
            return [one[0], [self._param(param, place, is_step) for param in one[1]], *one[2:]]

        # The node explains what is wrong with any other shape.
        is_list = isinstance(statements, (list, tuple))
        return [statement(one) for one in statements] if is_list else statements

    def _param(self, param: Any, place: str, is_step: bool) -> Any:
        if isinstance(param, Template):
            return {"output": _whole_expression(param, place)}
        # The node refuses a step's parameter that looks like a template.
        is_alike = is_step and isinstance(param, str) and _WHOLE.fullmatch(param)
        return {"text": param} if is_alike and self._is_text(param) else param


class DefinitionStrings(Strings):
    """A stored saga has templates in more places, and is often read from a file."""

    def saga(self, definition: wire.SagaDefinition) -> dict[str, Any]:
        sent = self._with_durations(definition, durations.OF_REQUEST)
        sent["branches"] = [self.branch(branch) for branch in definition["branches"]]
        if "locks" in sent:
            sent["locks"] = self._texts(sent["locks"], "locks")
        if labels := sent.pop("labels", None):
            sent["labels"] = self._texts(labels, "labels")
        if "queue" in sent:
            sent["queue"] = self._texts(sent["queue"], "queue")
        return sent

    def branch(self, branch: wire.Branch) -> wire.Branch:
        return cast(wire.Branch, self._names(super().branch(branch), str(branch.get("name"))))

    def _event(self, event: Any, place: str) -> Any:
        sent = super()._event(event, place)
        if has_generated_id(sent):
            # All runs would share it. Without an id, the node makes one for each run.
            del sent["id"]
        return sent

    def _names(self, value: Any, place: str) -> Any:
        if isinstance(value, (list, tuple)):
            return [self._names(item, place) for item in value]
        if not isinstance(value, Mapping):
            return value
        sent = dict(value)
        for field in sent.keys() & {"order_key", "stream", "id", "tags", "prefix"}:
            sent[field] = self._texts(sent[field], f"{place}.{field}")
        for field in sent.keys() & {"events", "checks", "read", "query"}:
            sent[field] = self._names(sent[field], f"{place}.{field}")
        return sent

    def _param(self, param: Any, place: str, is_step: bool) -> Any:
        if isinstance(param, (list, tuple)):
            return [self._param(item, place, is_step) for item in param]
        if isinstance(param, str):
            return self._text(param, place)
        return super()._param(param, place, is_step)

    def _note_braces(self, place: str) -> None:
        if self._is_literal:
            _warn(
                f"a plain string in `{place}` contains `{{{{`, and is stored as text: write "
                "`Template(…)` or `literal(…)`, or apply a file with `literal_strings=False`"
            )


def _whole_expression(template: Template, place: str) -> str:
    whole = _WHOLE.fullmatch(template.text())
    if whole is None or [whole[1].strip()] != template.expressions:
        raise ValueError(f"`{place}` takes a template only as a whole value, like `{{{{pay.id}}}}`")
    return whole[1].strip()


def _in_path(text: str) -> str:
    if text in ("", ".", ".."):
        raise ValueError("a value in a path must not be empty, `.` or `..`")
    return quote(text, safe="")


def _body_encoding(call: Mapping[str, Any]) -> Encode:
    """A body that is one text has the syntax of its content type."""
    headers, body = call.get("headers"), call.get("body")
    if not isinstance(body, Template) or not isinstance(headers, Mapping):
        return str
    media = next((text for name, text in headers.items() if name.lower() == "content-type"), "")
    media = media.partition(";")[0].strip().lower() if isinstance(media, str) else ""
    if media == "application/x-www-form-urlencoded":
        return partial(quote, safe="")
    if media.endswith(("/xml", "+xml", "/html")):
        return html.escape
    if media == "text/calendar" and body.outline:
        return _calendar_encoding(body)
    # Under JSON's own types, the node sends the whole text as one string.
    if media in _WITHOUT_SYNTAX or media.endswith(("/json", "+json")) or not body.outline:
        return str
    return _in_json_string if "json" in media else _in_other_syntax


def _calendar_encoding(body: Template) -> Encode:
    """RFC 5545 has backslash escapes only in a property's value, and not before its colon."""
    unfolded = re.sub(r"\r?\n[ \t]", "", body.text(lambda _: "\0"))
    lines = re.sub(r"\{\{.*?\}\}", "", unfolded).split("\n")
    are_values = all(_CALENDAR_PROPERTY.match(line) for line in lines if "\0" in line)
    return _in_calendar_value if are_values else _in_calendar_parameter


def _in_calendar_value(text: str) -> str:
    if re.search(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]", text):
        raise ValueError("a calendar cannot hold a control character: remove it from the keyword")
    return re.sub(r"\r\n?|\n", r"\\n", re.sub(r"[\\;,]", r"\\\g<0>", text))


def _in_calendar_parameter(text: str) -> str:
    return "'".join(map(_in_other_syntax, text.split("'")))


def _in_json_string(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)[1:-1]


def _in_other_syntax(text: str) -> str:
    if not re.fullmatch(r"[\w .@/+:-]*", text):
        raise ValueError(
            "a keyword of a Template has punctuation that could change this type of body: "
            "pass it through `input`, which the node escapes. To send it unescaped, write "
            "`{{raw(input.NAME)}}`"
        )
    return text


def _warn(message: str) -> None:
    """The message must quote nothing of a text that may be a user's."""
    warn(message, TemplateWarning)
