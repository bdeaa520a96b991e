"""Refuses the keywords that the node would refuse, and names the right one as Python spells it."""

from __future__ import annotations

import difflib
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from .. import wire

OF_BRANCH = frozenset([*wire.Branch.__annotations__, "only_if"])
OF_REQUEST = frozenset(wire.BeginTransaction.__annotations__)
OF_RUN = frozenset(wire.RunSaga.__annotations__)
OF_SAGA = frozenset(wire.SagaDefinition.__annotations__)

_INNER = {
    "retry": wire.Retry.__annotations__,
    "undo_retry": wire.Retry.__annotations__,
    "poll": wire.Poll.__annotations__,
    "limit": wire.StepLimit.__annotations__,
    "defaults": wire.Defaults.__annotations__,
}
# For these, the keyword with the nearest spelling means something else.
_MEAN_ATTEMPTS = ("attempts", "max_attempts", "retries", "max_retries")
_IN_RETRY = {"timeout": "call", **dict.fromkeys(_MEAN_ATTEMPTS, "attempts")}


def check(
    fields: Mapping[str, Any], known: Collection[str], place: str, named: Iterable[str] = ()
) -> None:
    """Raises `TypeError`. `named` are the method's own parameters, which are only suggested."""
    for name, value in fields.items():
        # A keyword that is `None` is never sent.
        if name not in known and value is not None:
            raise unknown(name, {*known, *named}, place, value)
        if name in ("retry", "undo_retry") and type(value) is int and value:
            cure = f'write `{name}={{"attempts": {value}}}`'
            raise TypeError(f"`{name}` of {place} is a dictionary: {cure}")
        if name == "limit" and type(value) in (int, str):
            field = f'"rate": "{value}"' if isinstance(value, str) else f'"concurrency": {value}'
            raise TypeError(f"`limit` of {place} is a dictionary: write `limit={{{field}}}`")
        if name in _INNER and isinstance(value, Mapping):
            check(value, _INNER[name], f"`{name}` of {place}")


def check_attempts(options: Mapping[str, Any]) -> None:
    """For `hf.retry`, whose other options are checked by its transaction."""
    for name in _MEAN_ATTEMPTS:
        if options.get(name) is not None:
            raise unknown(name, ["attempts"], "`retry`")


def check_undo_of_wait(name: str, id: str | None, resource: str | None) -> None:
    if id is None:
        raise ValueError(
            f"the wait `{name}` has an undo, so it must tell a repeated signal from a second one: "
            'give it an `id`, such as `id="data.charge"`'
        )
    if resource is None:
        raise ValueError(f"the wait `{name}` has an undo: name its receiver in `resource`")


def unknown(name: str, known: Collection[str], place: str, value: object = None) -> TypeError:
    shown = value if type(value) is int and name in _MEAN_ATTEMPTS else "..."
    choices = sorted({*known} - {name, "if", "try"})
    if "retry" in known and name in _IN_RETRY:
        cure = f'write `retry={{"{_IN_RETRY[name]}": {shown}}}`'
    elif "attempts" in known and name in _MEAN_ATTEMPTS:
        cure = "did you mean `attempts`?"
    elif nearest := difflib.get_close_matches(str(name), choices, 1):
        cure = f"did you mean `{nearest[0]}`?"
    else:
        cure = f"it takes {', '.join(one for one in choices if not one.endswith('_ms'))}"
    return TypeError(f"{place} has no option `{name}`: {cure}")
