"""Finds types and values that would not arrive as they were given. No message has a value."""

from __future__ import annotations

import dataclasses
import itertools
import typing
from collections import abc
from datetime import datetime, time
from typing import Any

from .._models import attributes, is_excluded, is_model, is_secret
from .._types import Misfit, extra_items_of, fields_of, is_enum, parts
from . import secret_values

_SEQUENCES = (list, tuple)
_SETS = (set, frozenset)


class Loss(Misfit):
    """A value fits its type, but would arrive as another."""


class OtherClass(Loss):
    """An instance would arrive as one of another class."""


def _field_hints(kind: Any) -> dict[str, Any] | None:
    if is_model(kind):
        return {name: field.annotation for name, field in kind.model_fields.items()}
    try:
        fields = fields_of(kind)
    except NameError:
        # Inside a model, a dataclass may name types that only pydantic has resolved.
        return {}
    return None if fields is None else {name: hint for name, (hint, _) in fields.items()}


def check_type(hint: Any) -> None:
    """Raises `TypeError` for a secret, look-alikes in a union, or keys that JSON cannot hold."""
    _check_type(hint, (), "", is_sent=True)


def _check_type(hint: Any, outer: tuple[Any, ...], path: str, *, is_sent: bool) -> None:
    kind, arguments = parts(hint)
    if kind is typing.Literal or (kind, arguments) in outer:
        return
    if is_sent and is_secret(kind):
        subject = f"`{path}`" if path else "the value"
        raise TypeError(f"{subject} is a {kind.__name__}, but {secret_values.CAUSE_AND_CURE}")
    if kind is typing.Union:
        for one, other in itertools.combinations([parts(one)[0] for one in arguments], 2):
            if one is not other and _look_alike(one, other):
                raise TypeError(
                    f"`{one.__name__}` and `{other.__name__}` look the same in JSON: use classes "
                    'with a field that tells them apart, such as `kind: Literal["approved"]`'
                )
    if kind in (dict, abc.Mapping) and arguments:
        key = parts(arguments[0])[0]
        if key in (tuple, frozenset) or dataclasses.is_dataclass(key):
            raise TypeError(f"the keys of {hint!r} cannot be keys in JSON: use a list of pairs")
    outer = (*outer, (kind, arguments))
    if (fields := _field_hints(kind)) is None:
        for inner in arguments:
            _check_type(inner, outer, path, is_sent=is_sent)
        return
    if (extra := extra_items_of(kind)) is not None:
        fields["*"] = extra
    for name, inner in fields.items():
        is_field_sent = is_sent and not is_excluded(kind, name)
        _check_type(inner, outer, f"{path or kind.__name__}.{name}", is_sent=is_field_sent)


def _look_alike(one: Any, other: Any) -> bool:
    if is_enum(one) and is_enum(other):
        return any(mine.value == theirs.value for mine in one for theirs in other)
    shape = _shape(one)
    return shape is not None and shape == _shape(other)


def _shape(kind: Any) -> dict[str, Any] | None:
    """What decides whether JSON fits a class; `None` if the class's own code has a say."""
    if is_model(kind):
        checks = kind.__pydantic_decorators__
        if checks.field_validators or checks.model_validators:
            return None
        fields = kind.model_fields.items()
        return {one.alias or name: (one.annotation, one.metadata) for name, one in fields}
    if not dataclasses.is_dataclass(kind) or hasattr(kind, "__post_init__"):
        return None
    hints = _field_hints(kind) or {}
    return {name: (hint, []) for name, hint in hints.items()}


def check(hint: Any, sent: Any, got: Any, place: str) -> None:
    """Raises `Loss` if `sent` is of the type `hint`, and `got` is not the same value.

    A value of another type, such as a dict for a dataclass, is meant to be converted.
    """
    kind, arguments = parts(hint)
    if kind is Any:
        _check_untyped(sent, place)
    elif kind is typing.Union:
        _check_member(arguments, sent, got, place)
    elif (hints := _field_hints(kind)) is not None:
        _check_fields(kind, hints, sent, got, place)
    elif isinstance(sent, abc.Mapping) and isinstance(got, abc.Mapping):
        key, item = arguments if len(arguments) == 2 else (Any, Any)
        if parts(key)[0] is Any and not _are_texts(sent):
            raise _keys_lost(place)
        if len(sent) != len(got):
            raise _changed(place)
        for (name, one), (got_name, got_one) in zip(sent.items(), got.items(), strict=True):
            check(key, name, got_name, f"a key of {place}")
            check(item, one, got_one, f"{place}.{name}")
    elif isinstance(sent, _SEQUENCES) and isinstance(got, _SEQUENCES) and len(sent) == len(got):
        is_fixed = kind is tuple and len(arguments) == len(sent) and ... not in arguments
        items = arguments if is_fixed else (arguments[:1] or (Any,)) * len(sent)
        for at, (item, one, got_one) in enumerate(zip(items, sent, got, strict=True)):
            check(item, one, got_one, f"{place}.{at}")
    elif isinstance(sent, _SETS) and isinstance(got, _SETS):
        if arguments and all(is_of(arguments[0], one) for one in sent) and sent != got:
            raise _changed(place)
    elif is_of(hint, sent) and not _is_same(sent, got):
        raise _changed(place)


def is_of(hint: Any, value: Any) -> bool:
    kind, arguments = parts(hint)
    if kind is typing.Union:
        return any(is_of(one, value) for one in arguments)
    if kind is typing.Literal:
        return any(type(one) is type(value) and one == value for one in arguments)
    if hasattr(kind, "__required_keys__"):
        if not isinstance(value, dict):
            return False
        declared = (_field_hints(kind) or {}).keys()
        has_extra_items = extra_items_of(kind) is not None
        return value.keys() >= declared if has_extra_items else value.keys() == declared
    try:
        return kind is not Any and isinstance(value, kind)
    except TypeError:
        return False


def _is_same(sent: Any, got: Any) -> bool:
    if isinstance(sent, (datetime, time)) and isinstance(got, (datetime, time)):
        return sent.isoformat() == got.isoformat()
    if type(sent) is type(got) and not _has_equality(type(sent)):
        return getattr(sent, "__dict__", None) == getattr(got, "__dict__", None)
    return bool(sent == got)


def _has_equality(kind: type) -> bool:
    return any("__eq__" in vars(one) for one in kind.__mro__[:-1])


def _check_member(members: tuple[Any, ...], sent: Any, got: Any, place: str) -> None:
    if sent is None and got is None:
        return
    if type(sent) in (int, float) and type(got) in (int, float) and sent == got:
        return
    own = [one for one in members if is_of(one, sent)]
    if own and not any(is_of(one, got) for one in own) and type(got) is not type(sent):
        raise _other_class(sent, got, place)
    if not own:
        # An instance may be inside a dict that stands for a member.
        own = [one for one in members if parts(one)[0] is Any or is_of(one, got)]
    found = []
    for member in own:
        try:
            return check(member, sent, got, place)
        except Loss as loss:
            found.append(loss)
    if found:
        raise found[0]


def _check_fields(kind: Any, hints: dict[str, Any], sent: Any, got: Any, place: str) -> None:
    sent_fields = sent if isinstance(sent, abc.Mapping) else attributes(sent) or {}
    got_fields = got if isinstance(got, abc.Mapping) else attributes(got) or {}
    is_instance = kind in type(sent).__mro__
    if is_instance and _class_of(sent) is not _class_of(got):
        raise _other_class(sent, got, place)
    if (extra := extra_items_of(kind)) is not None:
        hints = dict.fromkeys(sent_fields, extra) | hints
    for name, hint in hints.items():
        if name not in sent_fields or name not in got_fields:
            continue
        # The values of a dict have yet to pass the class's validators, which may change them.
        if is_instance or isinstance(got, abc.Mapping) or _has_instance(sent_fields[name]):
            check(hint, sent_fields[name], got_fields[name], f"{place}.{name}")
    if is_instance and dataclasses.is_dataclass(kind):
        for name in (one.name for one in dataclasses.fields(kind) if one.compare and not one.init):
            if not _is_same(sent_fields[name], got_fields[name]):
                raise _changed(f"{place}.{name}")


def _has_instance(value: Any) -> bool:
    if isinstance(value, abc.Mapping):
        value = [*value.values()]
    if isinstance(value, _SEQUENCES):
        return any(map(_has_instance, value))
    return attributes(value) is not None


def _class_of(value: Any) -> Any:
    """pydantic makes a subclass for each use of a generic model."""
    return getattr(value, "__pydantic_generic_metadata__", {}).get("origin") or type(value)


def _check_untyped(value: Any, place: str) -> None:
    """Without a type, a value arrives as its JSON, which must at least have all of it."""
    if isinstance(value, abc.Mapping) and not _are_texts(value):
        raise _keys_lost(place)
    if isinstance(value, _SEQUENCES):
        value = dict(enumerate(value))
    for name, item in value.items() if isinstance(value, abc.Mapping) else ():
        _check_untyped(item, f"{place}.{name}")


def _are_texts(keys: abc.Iterable[Any]) -> bool:
    return all(isinstance(key, str) for key in keys)


def _keys_lost(place: str) -> Loss:
    return Loss(f"the keys of `{place}` would become text: declare a type such as dict[int, str]")


def _other_class(sent: Any, got: Any, place: str) -> Loss:
    return OtherClass(
        f"`{place}` is a {type(sent).__name__}, and would arrive as a {type(got).__name__}: "
        "declare a union that has its class, and whose members differ in JSON"
    )


def _changed(place: str) -> Loss:
    return Loss(
        f"`{place}` would arrive as another value: it is left out of the JSON, JSON cannot hold "
        "it, or a serializer or validator changes it. Give it a form that is read as it is written"
    )
