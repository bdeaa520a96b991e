"""Writes the values of which JSON certainly loses nothing, and which so need no check.

Most inputs and outputs are texts, integers and ids, or dataclasses of them. To read each of them
back, and compare it, would cost more than the `INSERT` that starts its saga.
"""

from __future__ import annotations

import dataclasses
import functools
import types
import typing
import uuid
from collections.abc import Callable
from typing import Any

from .._types import fields_of, parts

_Writer = Callable[[Any], Any]
_HOOKS = ("__post_init__", "__new__", "__getattribute__")


class _NeedsCheck(Exception):
    """A value is not exactly of its declared type."""


def write(hint: Any, value: Any) -> dict[str, Any] | None:
    """The JSON of an instance of the dataclass `hint`; `None` if something might be lost."""
    is_instance = type(value) is hint
    if not is_instance or (writer := _record_writer(hint, ())) is None:
        return None
    try:
        written: dict[str, Any] = writer(value)
    except _NeedsCheck, AttributeError:
        return None
    return written


def is_plain_scalar(hint: Any, value: Any) -> bool:
    """Whether the value is its own JSON, and `hint` is its class or `Any`."""
    kind = type(value)
    if hint is not kind and hint is not Any:
        return False
    return value is None or kind in (str, bool) or (kind is int and -(2**63) <= value < 2**63)


@functools.lru_cache(maxsize=1024)
def _record_writer(kind: Any, outer: tuple[Any, ...]) -> _Writer | None:
    if kind in outer or not _only_stores_its_fields(kind):
        return None
    writers: dict[str, _Writer] = {}
    for name, (hint, _) in (fields_of(kind) or {}).items():
        if (writer := _writer(hint, (*outer, kind))) is None:
            return None
        writers[name] = writer

    def write_record(value: Any) -> dict[str, Any]:
        if type(value) is not kind:
            raise _NeedsCheck
        return {name: writer(getattr(value, name)) for name, writer in writers.items()}

    return write_record


def _only_stores_its_fields(kind: Any) -> bool:
    """Code of the class's own may change or refuse a value when a function reads it."""
    if type(kind) is not type or not hasattr(kind, "__dataclass_params__"):
        return False
    fields, options = dataclasses.fields(kind), kind.__dataclass_params__
    # `dataclass` compiles its constructor from a text, so that has no file.
    constructor = getattr(vars(kind).get("__init__"), "__code__", None)
    members = [item for base in kind.__mro__[:-1] for item in vars(base).items()]
    return (
        getattr(constructor, "co_filename", None) == "<string>"
        and len(fields) == len(vars(kind)["__dataclass_fields__"])
        and all(one.init for one in fields)
        and not any(name in _HOOKS for name, _ in members)
        and (options.frozen or not any(name == "__setattr__" for name, _ in members))
        and not any(_intercepts(member) for name, member in members if name[:2] != "__")
    )


def _intercepts(member: Any) -> bool:
    return hasattr(member, "__set__") and not isinstance(member, types.MemberDescriptorType)


def _writer(hint: Any, outer: tuple[Any, ...]) -> _Writer | None:
    kind, arguments = parts(hint)
    if kind in (str, bool, int, uuid.UUID):
        return functools.partial(_write_scalar, kind)
    others = [one for one in arguments if one is not type(None)]
    if kind is list and len(arguments) == 1:
        item = _writer(arguments[0], outer)
        return item and functools.partial(_write_list, item)
    if kind is typing.Union and len(others) == 1:
        present = _writer(others[0], outer)
        return present and functools.partial(_write_optional, present)
    return None if arguments else _record_writer(kind, outer)


def _write_scalar(kind: Any, value: Any) -> Any:
    if (type(value) is int and not -(2**63) <= value < 2**63) or type(value) is not kind:
        raise _NeedsCheck
    return str(value) if kind is uuid.UUID else value


def _write_list(write_item: _Writer, value: Any) -> list[Any]:
    if type(value) is not list:
        raise _NeedsCheck
    return [write_item(one) for one in value]


def _write_optional(write_present: _Writer, value: Any) -> Any:
    return None if value is None else write_present(value)
