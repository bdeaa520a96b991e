"""JSON in which numbers keep their digits: a number with a fraction or exponent is a `Decimal`."""

from __future__ import annotations

import dataclasses
import datetime
import enum
import json
import uuid
from collections.abc import Iterable, Mapping
from decimal import Decimal
from typing import Any

__all__ = ["dumps", "loads"]

_plain = json.JSONEncoder(ensure_ascii=False, allow_nan=False).encode
_quoted = json.encoder.encode_basestring
_CONSTANTS = {None: "null", True: "true", False: "false"}


class _Template:
    """The base of `Template`, whose module imports this one."""

    __slots__ = ()


def loads(text: str | bytes) -> Any:
    """Reads JSON. Raises `ValueError` if it is none."""
    if isinstance(text, (bytes, bytearray)):
        text = text.decode(json.detect_encoding(text), "surrogatepass")
    return _decoder.decode(text)


def dumps(value: Any) -> str:
    """Writes what `json` writes, and `Decimal`, `UUID`, dates, enums and dataclasses.

    Raises `TypeError` for any other type, and `ValueError` for NaN and infinity.
    """
    if type(value) is str:
        return _quoted(value)
    if type(value) is int:
        return str(value)
    if type(value) is dict:
        return _object(value)
    if value is None or type(value) is bool:
        return _CONSTANTS[value]
    if type(value) is list:
        return _array(value)
    if isinstance(value, enum.Enum):
        return dumps(value.value)
    if isinstance(value, (str, int, float)):
        return _plain(value)
    if isinstance(value, Decimal):
        return str(value) if value.is_finite() else _refuse(str(value))
    if isinstance(value, Mapping):
        return _object(value)
    if isinstance(value, (list, tuple)):
        return _array(value)
    if isinstance(value, uuid.UUID):
        return _plain(str(value))
    if isinstance(value, (datetime.date, datetime.time)):
        return _plain(value.isoformat())
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return dumps({f.name: getattr(value, f.name) for f in dataclasses.fields(value)})
    if isinstance(value, _Template):
        raise TypeError("the node reads no template in this place: pass a str")
    raise TypeError(f"a {type(value).__name__} is not JSON: convert it to a dict, list or str")


def _array(items: Iterable[Any]) -> str:
    return "[" + ",".join(map(dumps, items)) + "]"


def _object(fields: Mapping[Any, Any]) -> str:
    return "{" + ",".join([f"{_key(key)}:{dumps(item)}" for key, item in fields.items()]) + "}"


def _key(key: Any) -> str:
    if type(key) is str:
        return _quoted(key)
    text = dumps(key)
    if text[0] in "[{":
        raise TypeError(f"a {type(key).__name__} cannot be a key in JSON: use a str")
    return text if text[0] == '"' else f'"{text}"'


def _refuse(name: str) -> str:
    raise ValueError(f"JSON has no {name}: use a finite number")


# With options, `json.loads` builds a decoder for each text, which takes longer than a short text.
_decoder = json.JSONDecoder(parse_float=Decimal, parse_constant=_refuse)
