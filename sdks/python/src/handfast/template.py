"""Templates, and text that is never one."""

from __future__ import annotations

import dataclasses
import enum
import re
from collections.abc import Callable, Mapping
from typing import Any

from . import _framework_values, json

__all__ = ["Template", "TemplateWarning", "literal"]

_BRACES = re.compile(r"""\{\{\s*(?:'[^']*'|"[^"]*"|(.*?))\s*\}\}""", re.DOTALL)


class TemplateWarning(FutureWarning):
    """The node reads a plain string as a template, which a user's text must never be."""


class Template(json._Template):
    """A text in which the node replaces `{{pay.id}}` by that value.

    Write `source` yourself, and pass other people's text as keywords, which stay text:
    `Template("DELETE /users/{{user}}/charges/{{pay.id}}", user=name)`.
    They are percent-encoded in a path or a form, and escaped in XML.
    """

    __slots__ = ("_source", "_values")

    def __init__(self, source: str, /, **values: object) -> None:
        if unused := values.keys() - set(_BRACES.findall(source)):
            raise ValueError(f"the template has no `{{{{{min(unused)}}}}}`: add it, or its keyword")
        self._source = source
        self._values = {name: _as_text(value) for name, value in values.items()}

    def __repr__(self) -> str:
        return f"Template({self._source!r})"

    def __str__(self) -> str:
        raise TypeError("a Template inside a str would be text: write one Template with keywords")

    @property
    def outline(self) -> str:
        """The source without its `{{…}}`."""
        return _BRACES.sub("", self._source)

    @property
    def expressions(self) -> list[str]:
        """What the node evaluates, such as `pay.id`."""
        return [one for one in _BRACES.findall(self._source) if one and one not in self._values]

    def text(self, encode: Callable[[str], str] = str) -> str:
        """The template as the node reads it. `encode` fits the keywords' values to their place."""

        def fill(found: re.Match[str]) -> str:
            if found[1] not in self._values:
                return found[0]
            text = escape(encode(self._values[found[1]]))
            # A last brace would pair with the first one of what follows.
            return text[:-1] + "{{'{'}}" if text.endswith("{") else text

        return _BRACES.sub(fill, self._source)


class LiteralText(str):
    """A string that is text with every client."""

    __slots__ = ()


def literal(value: Any) -> Any:
    """Marks a string, or all strings in a JSON value, as text, also without `literal_strings`."""
    return map_strings(value, lambda text: LiteralText(text) if isinstance(text, str) else text)


def escape(text: str) -> str:
    """The template that gives exactly this text."""
    return str.replace(text, "{{", "{{'{{'}}")


def map_strings(value: Any, change: Callable[[str | Template], Any]) -> Any:
    """A copy of a value, in the types of `json.dumps`, with each string changed. Keys stay."""
    if isinstance(value, enum.Enum):
        return map_strings(value.value, change)
    if isinstance(value, (str, Template)):
        return change(value)
    if isinstance(value, (list, tuple)):
        return [map_strings(item, change) for item in value]
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        value = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, Mapping):
        return {key: map_strings(item, change) for key, item in value.items()}
    converted = _framework_values.converted(value)
    # A model usually holds a user's request, so its strings are text with every client.
    return value if converted is value else map_strings(literal(converted), change)


def _as_text(value: object) -> str:
    text = json.dumps(value)
    return str(json.loads(text)) if text.startswith('"') else text
