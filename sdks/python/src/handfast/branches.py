"""The kinds of branches. A block and a whole request take them with the same methods."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Any, Required, TypedDict, cast

from . import wire
from ._fields import durations, keywords, starts
from ._link.node_calls import present
from .template import Template, literal

_DURATIONS_IN = {
    "poll": durations.OF_POLL,
    "retry": durations.OF_RETRY,
    "undo_retry": durations.OF_RETRY,
}

Time = float | timedelta | str | Template
"""Seconds, a `timedelta`, a text with a unit such as `"10m"`, or a template over the input."""

AnyCall = wire.Call | Template | Mapping[str, Any]
"""A call as in the API, in which a `Template` can stand for a string."""


class PollOptions(TypedDict, total=False):
    """How the result of a step is fetched. Without `call`, the `Location` of its 202 is polled."""

    responses: Required[wire.Responses]
    call: str | Template
    every: Time
    within: Time


def _reports_failure[F: Callable[..., Any]](method: F) -> F:
    """A block must also learn of an addition that fails before it is sent."""

    @functools.wraps(method)
    def reporting(self: Delivers[Any], /, *arguments: Any, **fields: Any) -> Any:
        try:
            return method(self, *arguments, **fields)
        except (TypeError, ValueError) as error:
            self._failed(error)
            raise

    return cast(F, reporting)


class Delivers[R]:
    """The methods that add a delivery."""

    _deliveries = 0
    _starts = 0
    _is_definition = False

    def _add_branch(self, branch: wire.Branch) -> R:
        raise NotImplementedError

    def _failed(self, error: Exception) -> None:
        pass

    @_reports_failure
    def deliver(
        self,
        resource: str,
        what: AnyCall | wire.Message,
        data: Any = None,
        *,
        name: str | None = None,
        responses: wire.Responses | None = None,
        for_each: str | None = None,
        at_once: int | None = None,
        when: wire.When | None = None,
        **fields: Any,
    ) -> R:
        """Sent after the commit, until it is accepted: a call, or a message of the type `what`.

        `data` is its body or data. Without `name`, deliveries are numbered: `delivery-1`.
        With `when="aborted"`, it is sent after an abort and its undos instead.
        """
        fields.update(for_each=for_each, at_once=at_once, when=when)
        sent: Any = what
        text = what.outline if isinstance(what, Template) else what
        if isinstance(text, str) and " " not in text and "/" not in text:
            sent = {"type": what}
        if isinstance(sent, Mapping) and ("type" in sent or "to" in sent):
            fields["message"] = {**sent, **present(data=data)}
        else:
            fields["do"] = _with(sent, data)
        if name is None:
            self._deliveries += 1
            name = f"delivery-{self._deliveries}"
        return self._add(name, resource, kind="deliver", responses=responses, **fields)

    @_reports_failure
    def start_saga(
        self,
        saga: str | starts.SagaInCode,
        input: Any = None,
        gid: str | Template | None = None,
        *,
        version: int | None = None,
        labels: starts.StartLabels | None = None,
        name: str | None = None,
        **fields: Any,
    ) -> R:
        """Starts a run of a stored saga if and only if this transaction commits, shortly after it.

        `gid` is required, and is that of the new run. Plain strings are always text.
        Further keywords are those of `deliver`. Without `name`, starts are numbered: `start-1`.
        """
        if misplaced := fields.keys() & {"wait", "ack"}:
            raise TypeError(f"the run starts only after the commit: remove `{min(misplaced)}`")
        keywords.check(fields, keywords.OF_BRANCH, "`start_saga`", keywords.OF_RUN)
        body = {"gid": gid, "input": input, "version": version, "labels": labels}
        try:
            call = starts.call_of(saga, body, is_in_definition=self._is_definition)
        except Exception as error:
            self._failed(error)
            raise
        if name is None:
            self._starts += 1
            name = f"start-{self._starts}"
        # A definition's strings are text already, and it warns of those with braces.
        do = call if self._is_definition else literal(call)
        return self._add(name, starts.RESOURCE, kind="deliver", do=do, **fields)

    def _add(self, name: str, resource: str | None, **fields: Any) -> R:
        if fields.get("concurrency") is not None:
            raise ValueError(f"`concurrency` of `{name}` is for a function in a worker: remove it")
        payload = "data" if fields.get("kind") == "deliver" else "body"
        keywords.check(fields, keywords.OF_BRANCH, f"`{name}`", [payload])
        fields = durations.in_api_form(fields, durations.OF_BRANCH)
        for field, names in _DURATIONS_IN.items():
            if isinstance(fields.get(field), Mapping):
                fields[field] = durations.in_api_form(fields[field], names)
        if isinstance(until := fields.get("until"), datetime):
            if until.utcoffset() is None:
                raise ValueError(f"`{name}.until` has no time zone: give it a `tzinfo`")
            fields["until"] = until.isoformat()
        if "only_if" in fields:
            fields["if"] = fields.pop("only_if")
        return self._add_branch(cast(wire.Branch, present(name=name, resource=resource, **fields)))


class Adds[R, W = R](Delivers[R]):
    """Methods that add a branch.

    A call is `"POST /path"`, or a dict with `call`, `body`, `headers` and `responses`. Further
    keywords are the API's fields of a branch, such as `after`, `retry`, `require` and `no_return`.
    `only_if` stands for `if`, and `until` takes a `datetime`. A duration without its `_ms`, such
    as `delay` or the `call` of `retry`, takes a `Time`.

    `for_each` is an expression that gives a list. The calls are made for each `item`, `at_once` at
    a time. Expressions are plain strings, never a `Template`.

    `R` is the result of these methods, and `W` that of `wait`.
    """

    def add(self, branch: wire.Branch) -> R:
        """Adds a branch that is written as in the API."""
        raise NotImplementedError

    def _add_branch(self, branch: wire.Branch) -> R:
        return self.add(branch)

    def _added_wait(self, added: R) -> W:
        return cast(W, added)

    @_reports_failure
    def step(
        self,
        name: str,
        resource: str,
        do: AnyCall,
        *,
        body: Any = None,
        undo: AnyCall | None = None,
        responses: wire.Responses | None = None,
        poll: PollOptions | wire.Poll | None = None,
        without_output: wire.WithoutOutput | None = None,
        for_each: str | None = None,
        at_once: int | None = None,
        on_refusal: wire.OnRefusal | None = None,
        **fields: Any,
    ) -> R:
        """A call to a service, `sql(…)` at a database, or `{"message": …}` at a broker.

        An abort takes it back with `undo`. `responses` says what the service's responses to `do`
        mean, and `poll` how the result is fetched after a 202. With `without_output="continue"`,
        the earlier steps are undone even if `undo` needs an output that never came. With
        `on_refusal="continue"`, a refusal aborts nothing, and the output is `None`.
        """
        fields.update(responses=responses, poll=poll, without_output=without_output)
        fields.update(for_each=for_each, at_once=at_once, on_refusal=on_refusal)
        return self._add(name, resource, kind="step", do=_with(do, body), undo=undo, **fields)

    @_reports_failure
    def reserve(
        self,
        name: str,
        resource: str,
        attempt: AnyCall,
        *,
        confirm: AnyCall,
        cancel: AnyCall,
        body: Any = None,
        responses: wire.Responses | None = None,
        for_each: str | None = None,
        at_once: int | None = None,
        on_refusal: wire.OnRefusal | None = None,
        **fields: Any,
    ) -> R:
        """A reservation at a service: made before the decision, then confirmed or cancelled."""
        fields.update(for_each=for_each, at_once=at_once, on_refusal=on_refusal)
        calls = {"try": _with(attempt, body), "confirm": confirm, "cancel": cancel}
        return self._add(name, resource, **calls, responses=responses, **fields)

    @_reports_failure
    def sql(
        self,
        name: str,
        resource: str,
        text: str,
        params: Sequence[Any] = (),
        *,
        rows: int | None = None,
        returns: bool | None = None,
        **fields: Any,
    ) -> R:
        """A statement that the node runs. It must change or return `rows` rows, if given."""
        statement = _statement(text, params, rows=rows, returns=returns)
        return self._add(name, resource, sql=[statement], **fields)

    @_reports_failure
    def wait(
        self,
        name: str,
        *,
        signal: str | None = None,
        signals: Sequence[str] | None = None,
        accept: str | None = None,
        unused: wire.Unused | None = None,
        within: Time | None = None,
        delay: Time | None = None,
        until: datetime | str | Template | None = None,
        id: str | None = None,
        resource: str | None = None,
        undo: AnyCall | None = None,
        **fields: Any,
    ) -> W:
        """Waits for a `delay`, `until` a time, or for a `signal`, whose data is the output.

        If the signal does not come `within` that time, or `until` then, the transaction aborts,
        unless `on_timeout="continue"`. The first of several `signals` gives the output
        `{"signal": …, "data": …}`. Signals for which the expression `accept` is false are ignored.

        `id` is an expression such as `data.charge`; signals with the same id are repeats. For each
        id that the run will not use, the node calls `undo` at `resource`. Without an `undo`, such a
        signal waits for an operator, unless `unused="drop"`, or its sender got an error.
        """
        if isinstance(signals, str):
            raise TypeError("`signals` is a list of names: for one, use `signal`")
        if undo is not None:
            keywords.check_undo_of_wait(name, id, resource)
        fields.update(signals=None if signals is None else list(signals), accept=accept)
        fields.update(signal=signal, unused=unused, id=id, undo=undo)
        times = {"within": within, "delay": delay, "until": until}
        return self._added_wait(self._add(name, resource, kind="wait", **times, **fields))

    @_reports_failure
    def keys(
        self, name: str, resource: str, keys: Iterable[wire.KeyOp | wire.Scan], **fields: Any
    ) -> R:
        """Operations on the keys of a shard, and scans of their ranges."""
        return self._add(name, resource, keys=list(keys), **fields)

    @_reports_failure
    def events(
        self, name: str, events: Iterable[wire.NewEvent], *, resource: str = "events", **fields: Any
    ) -> R:
        """Events that are appended only if the transaction commits."""
        return self._add(name, resource, events=list(events), **fields)

    @_reports_failure
    def read(self, name: str, *, resource: str = "events", **selection: Any) -> R:
        """Reads events, such as those of a `stream`. With `rows`, there must be so many."""
        return self._add(name, resource, read=selection)


class Branches(Adds["Branches"]):
    """The branches of a whole request: `Branches().step(…).sql(…)`."""

    def __init__(self) -> None:
        self._all: list[wire.Branch] = []

    def add(self, branch: wire.Branch) -> Branches:
        self._all.append(branch)
        return self

    def __iter__(self) -> Iterator[wire.Branch]:
        return iter(self._all)


def sql(text: str, params: Sequence[Any] = (), *, rows: int | None = None) -> wire.Call:
    """A statement as the `do` or `undo` of a step, or as a delivery. It commits by itself, once.

    It must change or return `rows` rows, if given. For several, write `{"sql": […]}`.
    """
    return {"sql": [_statement(text, params, rows=rows)]}


def _statement(text: str, params: Sequence[Any], **options: Any) -> wire.Statement:
    if not isinstance(params, (list, tuple)):
        raise TypeError("`params` is a list or tuple, with one item for each placeholder")
    return [text, list(params), present(**options)]


def _with(call: AnyCall, body: Any) -> AnyCall:
    if body is None:
        return call
    if isinstance(call, (str, Template)):
        return {"call": call, "body": body}
    if "message" in call:
        return {**call, "message": {**call["message"], "data": body}}
    return {**call, "body": body}


def exact(branch: wire.Branch) -> wire.Branch:
    """The branch with its statements' numbers in a form in which no database rounds them."""
    sent: dict[str, Any] = dict(branch)
    for field, value in branch.items():
        if field == "sql":
            sent[field] = _long_numbers_as_text(value)
        elif field in ("do", "undo") and isinstance(value, Mapping) and "sql" in value:
            sent[field] = {**value, "sql": _long_numbers_as_text(value["sql"])}
    return cast(wire.Branch, sent)


def exact_in_definition(branch: wire.Branch) -> wire.Branch:
    """The node keeps the digits of a request, but would round a constant of a stored saga."""
    sent = exact(branch)
    for field, value in sent.items():
        if field != "events":
            refuse_rounded(value, f"{branch.get('name')}.{field}")
    return sent


def _long_numbers_as_text(value: Any) -> Any:
    if isinstance(value, (list, tuple)):
        return [_long_numbers_as_text(item) for item in value]
    if isinstance(value, Decimal):
        return format(value, "f")
    return str(value) if isinstance(value, int) and _is_rounded(value) else value


def _is_rounded(value: int | Decimal) -> bool:
    if isinstance(value, int) or value.as_tuple().exponent == 0:
        return not -(2**63) <= value < 2**64
    return value.is_finite() and Decimal(repr(float(value))) != value


def refuse_rounded(value: Any, field: str) -> None:
    """Raises `ValueError` for a number that the node would store as a different one."""
    if isinstance(value, (int, Decimal)) and _is_rounded(value):
        raise ValueError(f"`{field}` has more digits than the node keeps: send it as a str")
    if isinstance(value, (list, tuple)):
        value = dict(enumerate(value))
    elif hasattr(value, "__dataclass_fields__"):
        value = {name: getattr(value, name) for name in value.__dataclass_fields__}
    if isinstance(value, Mapping):
        for key, item in value.items():
            refuse_rounded(item, f"{field}.{key}")
