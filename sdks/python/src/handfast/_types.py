"""The user's types as JSON: dataclasses, TypedDicts and pydantic's models, without pydantic."""

from __future__ import annotations

import dataclasses
import enum
import functools
import sys
import types
import typing
import uuid
from collections import abc
from datetime import date, datetime
from decimal import Decimal
from typing import Any

from . import _models, json
from ._models import is_model

Schema = dict[str, Any]

_NONE = type(None)
_LISTS = {list: list, abc.Sequence: list, set: set, frozenset: frozenset, tuple: tuple}
_SCALARS: dict[Any, Schema] = {
    _NONE: {"type": "null"},
    bool: {"type": "boolean"},
    int: {"type": "integer"},
    float: {"type": "number"},
    str: {"type": "string"},
    # The node would round a number with a fraction in the input.
    Decimal: {
        "type": ["string", "integer"],
        "pattern": r"^-?[0-9]+(\.[0-9]+)?$",
        "examples": ["9.90"],
    },
    uuid.UUID: {"type": "string", "format": "uuid"},
    date: {"type": "string", "format": "date"},
    datetime: {"type": "string", "format": "date-time"},
}


class Misfit(ValueError):
    """A JSON value is not of the declared type."""


class _SchemaWithExtraItems(dict[str, Any]):
    """`extra_items` is no keyword of the schema, because stored versions must still equal it."""

    def __init__(self, schema: Schema, extra_items: Schema) -> None:
        super().__init__(schema)
        self.extra_items = extra_items


def parts(hint: Any) -> tuple[Any, tuple[Any, ...]]:
    """The class or special form of a hint, and its arguments."""
    if type(hint) is type and hint is not object:
        return hint, ()
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin is typing.Annotated or _name(origin) in ("Required", "NotRequired", "ReadOnly"):
        return parts(arguments[0])
    if inner := getattr(hint, "__supertype__", None) or getattr(hint, "__value__", None):
        return parts(inner)
    if origin is types.UnionType:
        return typing.Union, arguments
    return {None: _NONE, object: Any}.get(kind := origin or hint, kind), arguments


def _name(form: Any) -> str | None:
    """`typing_extensions` has its own copies of the special forms."""
    return getattr(form, "_name", None)


def is_enum(kind: Any) -> bool:
    return isinstance(kind, enum.EnumMeta)


@functools.lru_cache(maxsize=1024)
def fields_of(kind: Any) -> dict[str, tuple[Any, bool]] | None:
    """The hint of each field of a dataclass or TypedDict, and whether the field is required."""
    if dataclasses.is_dataclass(kind):
        hints, missing = typing.get_type_hints(kind), dataclasses.MISSING
        return {
            one.name: (hints[one.name], one.default is missing and one.default_factory is missing)
            for one in dataclasses.fields(kind)
            if one.init
        }
    if not hasattr(kind, "__required_keys__"):
        return None
    # `__required_keys__` is wrong for annotations that are strings.
    marks = {"Required": True, "NotRequired": False, None: None}
    found = {}
    for name, hint in typing.get_type_hints(kind, include_extras=True).items():
        mark = marks.get(_name(typing.get_origin(hint)))
        found[name] = hint, name in kind.__required_keys__ if mark is None else mark
    return found


@functools.lru_cache(maxsize=1024)
def extra_items_of(kind: Any) -> Any:
    """The hint of a TypedDict's other keys, or `None` if it declares none."""
    if not hasattr(kind, "__required_keys__"):
        return None
    own = getattr(kind, "__extra_items__", typing.NoExtraItems)
    if own is typing.NoExtraItems:
        # A subclass does not inherit the attribute.
        bases = (extra_items_of(parts(base)[0]) for base in getattr(kind, "__orig_bases__", ()))
        return next((hint for hint in bases if hint is not None), None)
    holder = types.SimpleNamespace(__annotations__={"extra": own})
    hint = typing.get_type_hints(holder, vars(sys.modules[kind.__module__]))["extra"]
    return None if hint in (typing.Never, typing.NoReturn) else hint


def names_none(hint: Any) -> bool:
    """Whether it is a union with `None`."""
    kind, arguments = parts(hint)
    return kind is typing.Union and _NONE in arguments


def allows_none(hint: Any) -> bool:
    return names_none(hint) or parts(hint)[0] in (Any, _NONE)


def schema_of(hint: Any, outer: tuple[Any, ...] = ()) -> Schema:
    """The JSON Schema of a type. Raises `TypeError` if `load` cannot make such values.

    It has no names or descriptions, whose change would need a new version of a saga.
    """
    kind, arguments = parts(hint)
    if kind is Any or kind in outer:
        return {}
    if kind in _SCALARS:
        return dict(_SCALARS[kind])
    if kind is typing.Literal or is_enum(kind):
        return {"enum": [plain(one) for one in arguments or kind]}
    if is_model(kind):
        whole = kind.model_json_schema()
        return dict(_without_names(whole, whole.get("$defs", {}), ()))
    inner = [schema_of(one, outer) for one in arguments if one is not ...]
    if kind is typing.Union:
        return {"anyOf": inner}
    if kind is tuple and arguments and ... not in arguments:
        return {"type": "array", "prefixItems": inner, "minItems": len(inner), "items": False}
    if kind in _LISTS:
        return {"type": "array", "items": inner[0] if inner else {}}
    if kind in (dict, abc.Mapping):
        return {"type": "object", "additionalProperties": inner[1] if inner else {}}
    if (fields := fields_of(kind)) is None:
        raise TypeError(f"{hint!r} is not JSON: use a dataclass, a TypedDict or a pydantic model")
    properties = {name: schema_of(one, (*outer, kind)) for name, (one, _) in fields.items()}
    # With these, the node's conditions see the same input as the functions.
    for one in dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else ():
        if one.init and one.default is not dataclasses.MISSING:
            properties[one.name]["default"] = as_input(plain(one.default), properties[one.name])
    required = sorted(name for name, (_, is_required) in fields.items() if is_required)
    schema = {"type": "object", "properties": properties, "required": required}
    if (extra := extra_items_of(kind)) is None:
        return schema
    return _SchemaWithExtraItems(schema, schema_of(extra, (*outer, kind)))


def _without_names(schema: Any, definitions: Schema, outer: tuple[str, ...]) -> Any:
    if isinstance(schema, list):
        return [_without_names(one, definitions, outer) for one in schema]
    if not isinstance(schema, dict):
        return schema
    kept = {}
    for word, value in schema.items():
        if word == "$ref":
            if (name := value.rpartition("/")[2]) not in outer:
                kept.update(_without_names(definitions[name], definitions, (*outer, name)))
        elif word in ("properties", "patternProperties"):
            kept[word] = {k: _without_names(one, definitions, outer) for k, one in value.items()}
        elif word in ("default", "const", "enum", "examples"):
            kept[word] = value
        elif word == "required":
            kept[word] = sorted(value)
        elif word not in ("title", "description", "$defs", "discriminator"):
            # A recursive type is cut off above, so a value may fit several alternatives.
            kept["anyOf" if word == "oneOf" else word] = _without_names(value, definitions, outer)
    return kept


def plain(value: Any) -> Any:
    """A copy of a value that `json.dumps` takes."""
    if is_model(type(value)):
        return json.loads(value.model_dump_json(by_alias=True, round_trip=True))
    if isinstance(value, enum.Enum):
        value = value.value
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        value = {one.name: getattr(value, one.name) for one in dataclasses.fields(value)}
    if isinstance(value, abc.Mapping):
        return {key: plain(one) for key, one in value.items()}
    if isinstance(value, (list, tuple, abc.Set)):
        items = [plain(one) for one in value]
        return sorted(items, key=json.dumps) if isinstance(value, abc.Set) else items
    return value


def write(value: Any, schema: Schema | None = None) -> Any:
    """The JSON of a value, with the parts that a model would lose. `schema` is that of an input."""
    try:
        tree = plain(value)
    except ValueError, RuntimeError:
        # pydantic writes only bytes that are UTF-8.
        tree = plain(_models.with_bytes_as_text(value))
    tree = _models.restored(value, tree)
    return json.loads(json.dumps(as_input(tree, schema) if schema else tree))


def as_input(value: Any, *schemas: Any) -> Any:
    """Writes decimals as text where a schema takes that, because the node would round a number."""
    fits = alternatives(schemas)
    if isinstance(value, Decimal):
        return format(value, "f") if any("string" in one.get("type", ()) for one in fits) else value
    if isinstance(value, dict):
        return {
            key: as_input(item, *(inner_schema(one, key) for one in fits))
            for key, item in value.items()
        }
    if isinstance(value, list):
        return [
            as_input(item, *(inner_schema(one, at) for one in fits))
            for at, item in enumerate(value)
        ]
    return value


def alternatives(schemas: abc.Iterable[Schema | None]) -> list[Schema]:
    return [one for each in schemas if each for one in each.get("anyOf", [each])]


def inner_schema(schema: Schema, key: Any) -> Schema | None:
    named = schema.get("properties") or dict(enumerate(schema.get("prefixItems", ())))
    if isinstance(schema, _SchemaWithExtraItems) and key not in named:
        return schema.extra_items
    inner = named.get(key) or schema.get("items") or schema.get("additionalProperties")
    return inner if isinstance(inner, dict) else None


def load(hint: Any, value: Any, place: str) -> Any:
    """Makes a value of a type from what `json.loads` gives. Raises `Misfit`."""
    try:
        return _load(*parts(hint), value, place)
    except Misfit:
        raise
    except (ValueError, TypeError, ArithmeticError) as error:
        raise Misfit(f"`{place}` does not fit: {_without_values(error)}") from None


def _without_values(error: Any) -> str:
    """The text of pydantic's error has the JSON that it has read, with the content of secrets."""
    if not hasattr(error, "error_count"):
        return str(error)
    faults = ((".".join(map(str, one["loc"])), one["msg"]) for one in error.errors())
    return "; ".join(f"{name}: {why}" if name else why for name, why in faults)


def _load(kind: Any, arguments: tuple[Any, ...], value: Any, place: str) -> Any:
    if kind is Any:
        return value
    if kind in _SCALARS:
        return _scalar(kind, value)
    if is_enum(kind):
        return kind(value)
    if is_model(kind):
        # A strict model would refuse the text of a date.
        return kind.model_validate(_models.unmarked(value), strict=False)
    if kind is typing.Literal:
        for one in arguments:
            if plain(one) == value:
                return one
    elif kind is typing.Union:
        return _best_fit(arguments, value, place)
    elif kind in _LISTS:
        if isinstance(value, list):
            is_fixed = kind is tuple and arguments and ... not in arguments
            hints = arguments if is_fixed else (arguments[:1] or (Any,)) * len(value)
            pairs = enumerate(zip(hints, value, strict=True))
            return _LISTS[kind](load(hint, one, f"{place}.{at}") for at, (hint, one) in pairs)
    elif isinstance(value, dict):
        return _object(kind, arguments, value, place)
    raise ValueError(f"it is no {getattr(kind, '__name__', kind)}")


def _best_fit(hints: tuple[Any, ...], value: Any, place: str) -> Any:
    """The member of a union that writes this JSON, or else the first that drops fewest fields."""
    fits, misfits = [], []
    # A value that is of one of the types already stays as it is.
    for hint in sorted(hints, key=lambda hint: hint is not type(value)):
        try:
            loaded = load(hint, value, place)
        except Misfit as misfit:
            misfits.append(misfit)
            continue
        if loaded is value or sum(one is not _NONE for one in hints) == 1:
            return loaded
        fits.append(loaded)
    if not fits:
        raise misfits[0]
    return fits[0] if len(fits) == 1 else min(fits, key=lambda one: _distance(value, write(one)))


def _distance(value: Any, rewritten: Any) -> tuple[int, bool]:
    """How many fields `rewritten` lacks, and whether it differs otherwise."""
    if isinstance(value, list) and isinstance(rewritten, list):
        value, rewritten = dict(enumerate(value)), dict(enumerate(rewritten))
    if not (isinstance(value, dict) and isinstance(rewritten, dict)):
        return 0, str(value) != str(rewritten)
    inner = [_distance(item, rewritten[key]) for key, item in value.items() if key in rewritten]
    dropped = len(value) - len(inner) + sum(count for count, _ in inner)
    return dropped, len(rewritten) > len(inner) or any(differs for _, differs in inner)


def _object(kind: Any, arguments: tuple[Any, ...], value: dict[str, Any], place: str) -> Any:
    if (fields := fields_of(kind)) is None:
        key, item = arguments or (Any, Any)
        return {
            _key(key, name, place): load(item, one, f"{place}.{name}")
            for name, one in value.items()
        }
    given = {}
    for name, (hint, is_required) in fields.items():
        if name in value:
            given[name] = load(hint, value[name], f"{place}.{name}")
        elif is_required:
            raise Misfit(f"`{place}.{name}` is missing")
    if (extra := extra_items_of(kind)) is not None:
        others = (name for name in value if name not in fields)
        given |= {name: load(extra, value[name], f"{place}.{name}") for name in others}
    made = kind(**given)
    for one in dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else ():
        if not one.init and one.name in value and _makes_new_values(one.default_factory):
            item = load(typing.get_type_hints(kind)[one.name], value[one.name], place)
            object.__setattr__(made, one.name, item)
    return made


def _makes_new_values(factory: Any) -> bool:
    """Other fields that the constructor does not take are derived, so no sender may set them."""
    if factory is dataclasses.MISSING:
        return False
    first = factory()
    return isinstance(first, date) or first != factory()


def _key(hint: Any, name: str, place: str) -> Any:
    if parts(hint)[0] is int:
        return int(name)
    try:
        return load(hint, name, place)
    except Misfit:
        return load(hint, json.loads(name), place)


def _scalar(kind: Any, value: Any) -> Any:
    is_number = type(value) in (int, Decimal)
    if type(value) is kind:
        return value
    if is_number and (kind in (float, Decimal) or (kind is int and value == int(value))):
        return kind(value)
    if isinstance(value, str):
        if kind in (date, datetime):
            return kind.fromisoformat(_models.unmarked(value).upper())
        if kind is uuid.UUID or (kind is Decimal and Decimal(value).is_finite()):
            return kind(value)
    raise ValueError(f"it is no {kind.__name__}")
