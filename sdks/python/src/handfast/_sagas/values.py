"""Writes the input of a saga's functions, so that it arrives as it was."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, NamedTuple, cast

from .. import _models, _types, wire
from .._types import Misfit, Schema
from ..errors import BadRequest
from . import defaults, losses, lossless, secret_values

# The node's strict formats refuse a time without a zone, and a duration with a fraction or sign.
_NARROW_FORMATS = ("time", "duration")

OMITTED = "handfast.omitted"
"""The field that marks an output that was blanked, or of which a part was too long to keep."""


class Reader(NamedTuple):
    """A parameter that takes a step's output, or the list of its items' outputs."""

    hint: Any
    is_list: bool


@dataclass(frozen=True)
class Input:
    """The JSON of a run's input: as the caller gave it, and with its defaults."""

    given: Any
    sent: Any
    varying: set[defaults.Path] = field(default_factory=set)
    is_lossless: bool = False
    """Whether it certainly fits its type."""

    def as_in(self, stored: Any) -> Any:
        """The input for a repeated start of the run that has the input `stored`."""
        return defaults.adopted(self.sent, self.given, stored, self.varying)


def node_schema(schema: Any) -> Any:
    """A type's schema, made to accept all its values, and to be the same in each process."""
    if isinstance(schema, list):
        return [node_schema(one) for one in schema]
    if not isinstance(schema, dict):
        return schema
    result: Schema = {}
    for word, value in schema.items():
        if word == "properties":
            result[word] = {name: node_schema(one) for name, one in value.items()}
        elif word == "default" and schema.get("uniqueItems") and isinstance(value, list):
            is_texts = all(isinstance(one, str) for one in value)
            result[word] = sorted(value) if is_texts else value
        elif word in ("default", "const", "enum", "examples"):
            result[word] = value
        elif word != "format" or value not in _NARROW_FORMATS:
            result[word] = node_schema(value)
    return result


def write_input(hint: Any, value: Any, schema: Schema | None) -> Input:
    """Makes the defaults once for the whole run. Raises `Misfit` if a value would be lost."""
    if (whole := lossless.write(hint, value)) is not None:
        return Input(whole, whole, is_lossless=True)
    if path := next(secret_values.paths_in(value, "input"), None):
        raise losses.Loss(f"`{path}` is a secret, but {secret_values.CAUSE_AND_CURE}")
    given = _write(value, "input", schema)
    try:
        loaded = _types.load(hint, given, "input")
    except Misfit:
        # The node and the first function judge plain JSON, whoever has sent it.
        if _models.attributes(value) is None:
            return Input(given, given)
        raise
    losses.check(hint, value, loaded, "input")
    if schema is None or type(value) is hint:
        return Input(given, given)
    try:
        first = _types.write(loaded, schema)
        second = _types.write(_types.load(hint, given, "input"), schema)
        paths = {*defaults.varying(given, first, second)}
        sent = defaults.completed(given, first, [schema], paths)
        _types.load(hint, sent, "input")
    except TypeError, ValueError, RuntimeError:
        # The type cannot read its own JSON. The first function refuses a default that varies.
        return Input(given, given)
    return Input(given, sent, paths)


def check_input(hint: Any, tree: Any, schema: Schema, warn: Callable[[str], None]) -> None:
    """Raises `Misfit` unless all functions of the run will get the input that was sent."""
    _check_not_rounded(tree, [schema], "input")
    loaded = _types.load(hint, tree, "input")
    # If no default was used, and no code of the class has run, a second reading gives the same.
    if (whole := lossless.write(hint, loaded)) is None or whole != tree:
        defaults.check_fixed(hint, tree, loaded, "input", warn)


def _check_not_rounded(tree: Any, schemas: list[Any], place: str) -> None:
    fits = _types.alternatives(schemas)
    if isinstance(tree, Decimal) and abs(tree) >= 2**63:
        kinds = [one.get("type", "number") for one in fits]
        if kinds and not any("number" in kind for kind in kinds):
            raise losses.Loss(f"`{place}` has more digits than the node keeps: send it as a str")
    for key, item in items(tree):
        inner = [_types.inner_schema(one, key) for one in fits]
        _check_not_rounded(item, inner, f"{place}.{key}")


def is_omitted(output: Any) -> bool:
    """Whether the output, or that of one of a list's items, is not complete."""
    if isinstance(output, list):
        return any(map(is_omitted, output))
    return isinstance(output, dict) and output.get(OMITTED) is True


def _write(value: Any, place: str, schema: Schema | None = None) -> Any:
    try:
        return _types.write(value, schema)
    except ValueError:
        check_numbers(value, place)
        raise


def check_numbers(value: Any, place: str) -> None:
    if isinstance(value, (int, float, Decimal)):
        is_nan = isinstance(value, Decimal) and value.is_nan()
        if is_nan or not -sys.float_info.max <= value <= sys.float_info.max:
            raise losses.Loss(f"`{place}` is not finite, or above 1e308: send it as a str")
    for key, item in items(_models.attributes(value) or value):
        check_numbers(item, f"{place}.{key}")


def items(value: Any) -> Iterator[tuple[Any, Any]]:
    if isinstance(value, Mapping):
        return iter(value.items())
    return enumerate(value if isinstance(value, (list, tuple)) else ())


def bad_input(misfit: Misfit) -> BadRequest:
    title = "The input does not fit the saga's type"
    problem = {"status": 400, "code": "bad_input", "title": title, "detail": str(misfit)}
    return BadRequest(cast(wire.Problem, problem), 400)
