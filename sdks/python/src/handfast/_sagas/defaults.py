"""Defaults that code makes, such as an id or a time. A run must have one value for each."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import reduce
from typing import Any

from .. import _models, _types
from .._guesses.clock import is_near_now
from . import losses

Path = tuple[str | int, ...]

_MISSING: Any = object()


class VaryingDefault(losses.Loss):
    """No later attempt can mend it, because the run has no value that all its steps share."""


def completed(given: Any, whole: Any, schemas: list[Any], paths: set[Path], path: Path = ()) -> Any:
    """`given`, with the values that functions have added in `whole`. `paths` are the varying."""
    fits = _types.alternatives(schemas)

    def part(key: str | int) -> Any:
        inner = [_types.inner_schema(one, key) for one in fits]
        return completed(_at(given, key), whole[key], inner, paths, (*path, key))

    if isinstance(given, dict) and isinstance(whole, dict):
        return given | {key: item for key in whole if (item := part(key)) is not _MISSING}
    if isinstance(given, list) and isinstance(whole, list) and len(given) == len(whole):
        return [part(at) for at in range(len(given))]
    if any(one[: len(path)] == path for one in paths):
        return _with_zones(whole, schemas)
    # The node adds the constants itself, and must not store a secret that nobody has sent.
    is_left = any("default" in one or one.get("writeOnly") for one in [*schemas, *fits] if one)
    return whole if given is _MISSING and fits and not is_left else given


def _with_zones(tree: Any, schemas: list[Any]) -> Any:
    """The node would refuse the result of `datetime.now`, which has no zone."""
    fits = _types.alternatives(schemas)

    def part(key: str | int) -> Any:
        return _with_zones(tree[key], [_types.inner_schema(one, key) for one in fits])

    if isinstance(tree, dict):
        return {key: part(key) for key in tree}
    if isinstance(tree, list):
        return [part(at) for at in range(len(tree))]
    is_time = isinstance(tree, str) and any(one.get("format") == "date-time" for one in fits)
    return _models.with_unknown_zone(tree) if is_time else tree


def varying(given: Any, first: Any, second: Any, path: Path = ()) -> Iterator[Path]:
    """The defaults that differ between two readings of `given`, or may do so at a later time."""
    if isinstance(first, dict) and isinstance(second, dict):
        for key, item in first.items():
            yield from varying(_at(given, key), item, second.get(key), (*path, key))
    elif isinstance(first, list) and isinstance(second, list) and len(first) == len(second):
        for at, item in enumerate(first):
            yield from varying(_at(given, at), item, second[at], (*path, at))
    elif first != second or (given in (_MISSING, None, "") and is_near_now(first)):
        yield path


def _at(tree: Any, key: str | int) -> Any:
    if isinstance(tree, list) and isinstance(key, int):
        return tree[key] if key < len(tree) else _MISSING
    return tree.get(key, _MISSING) if isinstance(tree, dict) else _MISSING


def check_fixed(hint: Any, tree: Any, loaded: Any, place: str, warn: Callable[[str], None]) -> None:
    """Raises `VaryingDefault` if a second reading of `tree` gives another value than `loaded`."""
    if loaded is tree:
        return
    again = _types.load(hint, tree, place)
    try:
        first, second = _types.write(loaded), _types.write(again)
    except TypeError, ValueError, RuntimeError:
        # A type that is only read need not be writable.
        first = second = None
    for path in varying(tree, first, second):
        name = ".".join(map(str, [place, *path]))
        if reduce(_at, path, first) != reduce(_at, path, second):
            raise VaryingDefault(
                f"`{name}` is made by a function, so each step and undo would get another value: "
                "send it, or start the run with the saga in code, which makes it once"
            )
        warn(
            f"the default of `{name}` is near the present time. If it comes from the clock, a "
            "later step or undo may get another value: send the field"
        )
    try:
        # This finds the fields that the JSON leaves out.
        losses.check(hint, loaded, again, place)
    except losses.Loss as loss:
        raise VaryingDefault(str(loss)) from None


def adopted(sent: Any, given: Any, stored: Any, paths: set[Path], path: Path = ()) -> Any:
    """`sent`, with the defaults of the run whose input is `stored`. `paths` are the varying."""
    if stored == given or (path in paths and stored is None):
        return given
    if path in paths:
        return stored
    if isinstance(sent, dict):
        fields = {
            key: adopted(item, _at(given, key), _at(stored, key), paths, (*path, key))
            for key, item in sent.items()
        }
        return {key: item for key, item in fields.items() if item is not _MISSING}
    if isinstance(sent, list) and isinstance(stored, list) and len(sent) == len(stored):
        return [
            adopted(item, _at(given, at), stored[at], paths, (*path, at))
            for at, item in enumerate(sent)
        ]
    return sent
