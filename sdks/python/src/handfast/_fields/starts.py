"""The call of a delivery that starts a saga."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Protocol

from ..template import Template, map_strings
from .labels import label_texts

RESOURCE = "sagas"
_CALL = "START /"

StartLabels = Mapping[str, str | Template | None]


class SagaInCode(Protocol):
    """A `Saga`, whose module imports this one."""

    name: str
    version: int

    def _headers(self) -> dict[str, str]: ...
    def _input_of_start(self, value: Any, *, is_in_definition: bool) -> Any: ...


def call_of(
    saga: str | SagaInCode, body: dict[str, Any], *, is_in_definition: bool
) -> dict[str, Any]:
    """`body` has the caller's `gid`, `input`, `version` and `labels`."""
    if not isinstance(body["gid"], str | Template):
        raise TypeError('`start_saga` needs the `gid` of the run as a str, such as "booking-7"')
    body = {**body, "labels": _labels(body["labels"]) if body["labels"] else None}
    call: dict[str, Any] = {"call": _CALL + (saga if isinstance(saga, str) else saga.name)}
    if not isinstance(saga, str):
        if body["version"] not in (None, saga.version):
            raise ValueError(f"`{saga}` runs only with its own version")
        body["version"] = saga.version
        body["input"] = saga._input_of_start(body["input"], is_in_definition=is_in_definition)
        if headers := saga._headers():
            call["headers"] = headers
    return {**call, "body": {name: one for name, one in body.items() if one is not None}}


def _labels(labels: Any) -> StartLabels:
    if not isinstance(labels, Mapping):
        return label_texts(labels)
    texts = {name: one for name, one in labels.items() if not isinstance(one, Template)}
    return {**labels, **label_texts(texts)}


def has_template(value: Any) -> bool:
    strings: list[str | Template] = []
    try:
        map_strings(value, strings.append)
    except ValueError:
        # Only a saga's own writer takes bytes that are not UTF-8.
        return False
    return any(isinstance(one, Template) for one in strings)


def started_saga(branch: Mapping[str, Any]) -> str | None:
    """The name of the saga, if the branch is a start."""
    do = branch.get("do")
    call = do.get("call") if isinstance(do, Mapping) else do
    return call.removeprefix(_CALL) if isinstance(call, str) and call.startswith(_CALL) else None
