"""Keeps what the JSON of a pydantic model loses: bytes, NaN and second aliases."""

from __future__ import annotations

import base64
import copy
import dataclasses
import re
from collections.abc import Mapping
from contextlib import suppress
from decimal import Decimal
from typing import Any

# Comes before the Base64 of bytes that are no UTF-8.
_BYTES = "handfast-bytes:"
_LOCAL_TIME = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d{6})?")
# The node needs a zone. RFC 3339 has -00:00 for an unknown one, and the zeros tell it from UTC
# that another program has written so.
_NO_ZONE = "000000-00:00"
_MARKED_TIME = re.compile(_LOCAL_TIME.pattern + _NO_ZONE)


def is_model(kind: Any) -> bool:
    return hasattr(kind, "model_json_schema")


def is_secret(kind: Any) -> bool:
    return hasattr(kind, "get_secret_value")


def is_excluded(kind: Any, name: Any) -> bool:
    """Whether a model leaves this field out of its JSON."""
    return is_model(kind) and kind.model_fields[name].exclude is True


def attributes(value: Any) -> dict[str, Any] | None:
    """The fields of a model or dataclass."""
    if is_model(type(value)):
        return {name: getattr(value, name, None) for name in type(value).model_fields}
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {one.name: getattr(value, one.name, None) for one in dataclasses.fields(value)}
    return None


def restored(value: Any, tree: Any) -> Any:
    """Corrects `tree`, the JSON of `value`, so that the model reads the same value from it."""
    if is_secret(type(value)):
        # A later function could take pydantic's asterisks for the secret.
        return None
    if isinstance(value, float) and (tree is None or isinstance(tree, Decimal)):
        # pydantic writes null for NaN, and a `Decimal` may be sent as text.
        return value
    if getattr(value, "__pydantic_root_model__", False):
        return restored(value.root, tree)
    if isinstance(tree, list) and isinstance(value, (list, tuple)) and len(tree) == len(value):
        return [restored(*pair) for pair in zip(value, tree, strict=True)]
    if not isinstance(tree, dict):
        return tree
    if is_model(type(value)):
        return _restored_model(value, tree)
    fields = value if isinstance(value, Mapping) else attributes(value) or {}
    if isinstance(value, Mapping) and len(tree) == len(value) and tree.keys() != value.keys():
        # The keys have become text.
        fields = dict(zip(tree, value.values(), strict=True))
    return {key: restored(fields.get(key), item) for key, item in tree.items()}


def _restored_model(model: Any, tree: dict[str, Any]) -> Any:
    result = dict(tree)
    for name, field in type(model).model_fields.items():
        written = field.serialization_alias or name
        if written not in tree:
            continue
        alias = field.validation_alias or name
        names = [one for one in getattr(alias, "choices", [alias]) if isinstance(one, str)]
        item = result[written] = restored(getattr(model, name), tree[written])
        if names and written not in names and names[0] not in tree:
            result[names[0]] = item
            # Otherwise it stays, because a template may name it.
            if model.model_config.get("extra") in ("forbid", "allow"):
                del result[written]
    return result


def with_bytes_as_text(value: Any) -> Any:
    """A copy in which all bytes are UTF-8."""
    if isinstance(value, bytes):
        try:
            value.decode()
        except UnicodeDecodeError:
            return _BYTES.encode() + base64.b64encode(value)
    elif isinstance(value, Mapping):
        return {key: with_bytes_as_text(item) for key, item in value.items()}
    elif type(value) in (list, tuple, set, frozenset):
        return type(value)(map(with_bytes_as_text, value))
    elif (fields := attributes(value)) is not None:
        value = copy.copy(value)
        for name, item in fields.items():
            object.__setattr__(value, name, with_bytes_as_text(item))
    return value


def with_unknown_zone(text: str) -> str:
    """Writes a time that has no zone so that the node accepts it."""
    found = _LOCAL_TIME.fullmatch(text)
    return found[1] + (found[2] or ".000000") + _NO_ZONE if found else text


def unmarked(tree: Any) -> Any:
    """Reads what `with_bytes_as_text` and `with_unknown_zone` have written."""
    if isinstance(tree, dict):
        return {key: unmarked(item) for key, item in tree.items()}
    if isinstance(tree, list):
        return [unmarked(item) for item in tree]
    if isinstance(tree, str) and tree.startswith(_BYTES):
        with suppress(ValueError):
            data = base64.b64decode(tree.removeprefix(_BYTES), validate=True)
            # A user's text may begin in the same way.
            if with_bytes_as_text(data) == tree.encode():
                return data
    if isinstance(tree, str) and _MARKED_TIME.fullmatch(tree):
        return tree.removesuffix(_NO_ZONE)
    return tree
