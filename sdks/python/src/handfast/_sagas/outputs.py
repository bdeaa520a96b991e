"""An output travels as its JSON. A loss is only reported, since the function has had its effect."""

from __future__ import annotations

import contextlib
import copy
from collections import abc
from decimal import Decimal
from typing import Any, NamedTuple

from .. import _models, _types, json
from .._guesses import nothing, results
from .._local.watch import Misuse
from ..barrier import LATER
from . import losses, lossless, secret_values, values

_NOT_WRITABLE = (TypeError, ValueError, RuntimeError)


class Output(NamedTuple):
    body: bytes
    loss: str | None
    """Names the parts that are left out or changed."""
    has_json: bool = True
    is_complete: bool = True
    """Whether JSON could hold all its parts."""


def write(hint: Any, value: Any, readers: abc.Sequence[values.Reader], place: str) -> Output:
    """Raises `Misfit` for a value of another type than `hint`, and `Misuse` for a failure."""
    is_scalar = lossless.is_plain_scalar(hint, value)
    tree = value if is_scalar else lossless.write(hint, value)
    if is_scalar or tree is not None:
        # A text may have a lone surrogate.
        with contextlib.suppress(UnicodeEncodeError):
            body = json.dumps(tree).encode()
            return Output(body, _loss(Any, value, tree, readers, place) if readers else None)
    return _write_checked(hint, value, readers, place)


def _write_checked(
    hint: Any, value: Any, readers: abc.Sequence[values.Reader], place: str
) -> Output:
    secrets = [*secret_values.paths_in(value, place)]
    left_out = [*secrets]
    try:
        tree, body = _strict_json(value, place)
    except _NOT_WRITABLE:
        tree, body = _strict_json(_writable(value, place, left_out), place)
    try:
        _types.load(hint, tree, place)
    except _types.Misfit:
        # A value of the declared type can have JSON that is not, as with an excluded field.
        if not (losses.is_of(hint, value) and (left_out or _has_model(value))):
            raise
    if not left_out:
        return Output(body, _loss(hint, value, tree, readers, place))
    if tree is None:
        # A condition would take null for a step that has not run.
        body = json.dumps(nothing.MARK).encode()
    names = ", ".join(f"`{name}`" for name in left_out[:10])
    loss = f"JSON cannot hold {names}, so None takes its place: return plain data, such as an id"
    if secrets:
        loss = f"None takes the place of {names}, because {secret_values.CAUSE_AND_CURE}"
    return Output(body, loss, has_json=tree is not None, is_complete=False)


def write_unread(hint: Any, value: Any, place: str, *, is_undo: bool) -> bytes:
    """Nobody reads what an undo or a delivery returns, such as its provider's response."""
    try:
        tree, body = _strict_json(value, place)
        _types.load(hint, tree, place)
    except Exception:
        if results.may_be_unfinished(value, is_undo=is_undo):
            raise _unfinished(value, place) from None
        return b"null"
    return body


def _strict_json(value: Any, place: str) -> tuple[Any, bytes]:
    tree = _types.write(value)
    values.check_numbers(tree, place)
    return tree, json.dumps(tree).encode()


def _is_writable(value: Any) -> bool:
    try:
        _strict_json(value, "")
    except _NOT_WRITABLE:
        return False
    return True


def _check_finished(value: Any, place: str) -> None:
    is_failure = results.has_error_status(value) or results.may_be_unfinished(value, is_undo=False)
    is_error_class = isinstance(value, type) and issubclass(value, BaseException)
    if is_failure or is_error_class or value is LATER:
        raise _unfinished(value, place)


def _unfinished(value: Any, place: str) -> Misuse:
    return Misuse(
        f"`{place}`, a {type(value).__name__}, is or holds an error, an error response or "
        "unfinished work: finish the work, and raise `Refused` or any other error if it fails"
    )


def _writable(value: Any, place: str, left_out: list[str], outer: tuple[Any, ...] = ()) -> Any:
    """A copy with `None` for each part that has no JSON. Adds their paths to `left_out`."""

    def part(key: Any, item: Any) -> Any:
        return _writable(item, f"{place}.{key}", left_out, (*outer, value))

    if _is_writable(value):
        return value
    if any(value is one for one in outer):
        left_out.append(place)
        return None
    _check_finished(value, place)
    if _models.is_model(type(value)):
        # The model must write itself, or its excluded fields would be stored.
        rest = _without_infinities(value, place, left_out)
    elif isinstance(value, list | tuple | abc.Set):
        rest = [part(at, item) for at, item in enumerate(value)]
    elif fields := value if isinstance(value, abc.Mapping) else _models.attributes(value):
        rest = {key: part(key, item) for key, item in fields.items()}
    else:
        rest = value
    if _is_writable(rest):
        return rest
    left_out.append(place)
    return None


def _without_infinities(
    value: Any, place: str, left_out: list[str], outer: tuple[Any, ...] = ()
) -> Any:
    """A copy of the same class, with `None` for NaN and for numbers beyond the range of a float."""

    def part(key: Any, item: Any) -> Any:
        return _without_infinities(item, f"{place}.{key}", left_out, (*outer, value))

    if any(value is one for one in outer):
        return value
    if isinstance(value, int | float | Decimal) and not _is_writable(value):
        left_out.append(place)
        return None
    if isinstance(value, dict):
        return {key: part(key, item) for key, item in value.items()}
    if type(value) in (list, tuple):
        return type(value)(part(at, item) for at, item in enumerate(value))
    if not (fields := _models.attributes(value)):
        _check_finished(value, place)
        return value
    rest = copy.copy(value)
    for name, item in fields.items():
        object.__setattr__(rest, name, part(name, item))
    return rest


def _has_model(value: Any) -> bool:
    if _models.is_model(type(value)):
        return True
    return any(_has_model(item) for _, item in values.items(_models.attributes(value) or value))


def _loss(
    hint: Any, value: Any, tree: Any, readers: abc.Iterable[values.Reader], place: str
) -> str | None:
    """The first difference between the value and what its own type, or a reader's, makes of it."""
    own = values.Reader(type(value) if _models.is_model(type(value)) else hint, is_list=False)
    readers = [*readers]
    # A reader's type may restore what a result without a type would lose.
    for reader in readers if readers and own.hint is Any else [own, *readers]:
        try:
            got = _types.load(reader.hint, [tree] if reader.is_list else tree, place)
            losses.check(reader.hint, [value] if reader.is_list else value, got, place)
        except losses.Loss as loss:
            return str(loss)
        except _types.Misfit as misfit:
            # Another function refuses the output itself, unless its condition skips it.
            if reader is own:
                return f"{misfit}. Return a type that can read its own JSON"
        except Exception as error:
            # The comparison runs the application's validators, which must not fail the step.
            return f"`{place}` could not be compared with its JSON: {type(error).__name__}"
    return None
