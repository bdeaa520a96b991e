"""Sagas in code: functions with their undos, from which a definition is built."""

from __future__ import annotations

import functools
import inspect
import re
from collections.abc import Callable, Mapping
from typing import Any, Optional, Protocol, cast, overload

from . import _types, json, wire
from ._edition import EDITION, check_edition
from ._fields import durations, keywords, starts
from ._fields.templates import DefinitionStrings
from ._link.node_calls import present
from ._sagas import losses, values
from ._sagas.functions import OWN_PARAMETERS, Function, Source
from ._sagas.options import Duration as Duration
from ._sagas.options import check_choice, check_concurrency, checked_queue, merged, with_timeout
from ._sagas.waits import Wait
from .branches import Adds, Time, exact_in_definition
from .template import Template

__all__ = ["Saga", "Step", "Wait"]


# Longer than the node's default, to outlast a deployment. It is part of stored definitions,
# so another value would make every application fail at start-up.
_RETRY = {"attempts": 10, "within_ms": 900_000}
_DEFAULT_PREFIX = "/handfast/sagas"
_FUNCTION_OPTIONS = keywords.OF_BRANCH | {"concurrency", "body", "data"}
_NAME = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9._-]{0,63}")
_PREFIX = re.compile(r"(/[A-Za-z0-9_-][A-Za-z0-9._-]*)+")


class Step[**P, T]:
    """A function of a saga. Calling it calls the plain function."""

    def __init__(
        self,
        work: Callable[P, T],
        name: str,
        sources: dict[str, Source],
        *,
        is_external: bool,
        database: Any,
        in_workers: bool = False,
    ) -> None:
        functools.update_wrapper(self, work, updated=())
        self.name = name
        self._sources, self._is_external, self._database = sources, is_external, database
        self._functions = {"do": Function(work, name, sources)}
        self._functions["do"].is_external = is_external
        self._branch: dict[str, Any] = {}
        self._in_workers = in_workers
        self._timeout: Duration | None = None
        self._concurrency: int | None = None
        self._isolation: wire.Isolation | None = None
        self._saga: Saga | None = None
        self._originals: list[Step[..., Any]] = []
        """The steps that this one reuses, directly or not. It is among their `_copies`."""
        self._copies: list[Step[..., Any]] = []

    def __call__(self, *arguments: P.args, **keywords: P.kwargs) -> T:
        return cast(T, self._functions["do"].work(*arguments, **keywords))

    @overload
    def undo[F: Callable[..., Any]](self, work: F, *, timeout: Duration | None = None) -> F: ...
    @overload
    def undo[F: Callable[..., Any]](
        self, *, timeout: Duration | None = None
    ) -> Callable[[F], F]: ...
    def undo[F: Callable[..., Any]](
        self, work: F | None = None, *, timeout: Duration | None = None
    ) -> Any:
        """Declares the function that takes this step back. `output` is what the step returned.

        Without a `timeout`, it has that of its step.
        """
        if work is None:
            return functools.partial(self.undo, timeout=timeout)
        if self._branch["kind"] != "step":
            raise TypeError(f"`{self.name}` is a delivery, which has no undo")
        if "undo" in self._functions:
            raise ValueError(f"`{self.name}` has an undo already")
        if self._saga:
            self._saga._check_not_sealed(f"the undo of `{self.name}`")
        null_if = "no attempt of the step has returned" if self._is_external else None
        output = Source(self._output_hint(), null_if, self._functions["do"].readers)
        sources = {**self._sources, "output": output}
        retry = self._branch.get("undo_retry", {})
        if timeout is None and not retry.keys() & {"call", "call_ms"}:
            timeout = self._timeout
        if timeout is not None:
            self._branch["undo_retry"] = with_timeout(retry, timeout, self.name, self._in_workers)
        undo = self._functions["undo"] = Function(work, f"the undo of {self.name}", sources)
        self._functions["do"].has_undo_with_output = undo.takes_output
        body = undo.body(has_items="for_each" in self._branch, is_after_abort=False)
        if self._in_workers and self._is_external and undo.takes_output:
            name = f'outputs["{self.name}"]' if "." in self.name else self.name
            body["output"] = Template("{{" + name + "?}}")
        self._branch["undo"] = {**self._branch["do"], "body": body}
        return work

    def _check_shared_undo(self) -> None:
        """An undo that is declared after a reuse belongs to only one of the steps."""
        if "undo" in self._functions or self._branch["kind"] != "step":
            return
        if self._branch.get("no_return"):
            return
        work = inspect.unwrap(self._functions["do"].work)
        # While the function's name stands for this step, a copy has its own undo on purpose.
        is_named = getattr(work, "__globals__", {}).get(getattr(work, "__name__", "")) is self
        for other in self._originals + ([] if is_named else self._copies):
            if "undo" in other._functions:
                raise ValueError(
                    f"`{self.name}` has an undo in `{other._saga}`, but none in `{self._saga}`: "
                    "declare the step and its undo for one saga, and only then pass the step to "
                    "the other. If they are meant to differ, pass the step's `__wrapped__`"
                )

    def _output_hint(self) -> Any:
        hint = self._functions["do"].returns
        return Any if hint is type(None) else hint

    def _read_output(self, output: Any) -> Any:
        """Gives the step's output its declared type."""
        if self._branch["kind"] != "step":
            raise TypeError(f"`{self.name}` is a delivery, which has no output")
        hint: Any = self._output_hint()
        if "for_each" in self._branch:
            may_be_refused = self._branch.get("on_refusal") == "continue"
            item: Any = Optional[hint] if may_be_refused else hint  # noqa: UP045
            hint = list[item]
        return _types.load(hint, output, f"the output of {self.name}")


class _Decorator(Protocol):
    def __call__[**P, T](self, work: Callable[P, T], /) -> Step[P, T]: ...


class _Declares:
    """A decorator for one kind of function, with or without options."""

    def __init__(self, saga: Saga, kind: str) -> None:
        self._declare = functools.partial(saga._declare, kind)

    @overload
    def __call__[**P, T](
        self, work: Callable[P, T], /, *, limit: wire.StepLimit | None = None, **options: Any
    ) -> Step[P, T]: ...
    @overload
    def __call__(self, /, *, limit: wire.StepLimit | None = None, **options: Any) -> _Decorator: ...
    def __call__(self, work: Callable[..., Any] | None = None, /, **options: Any) -> Any:
        declare = functools.partial(self._declare, **options)
        return declare if work is None else declare(work)


class Saga(Adds[None, Wait]):
    """One version of a saga, whose branches run in the order in which they are declared.

    A function takes what it needs by the names of its parameters: `input`, `db`, `key`, `gid`,
    `call`, `item`, `index`, `reason`, and the output of any earlier branch. Its decorator takes
    `name`, `timeout`, `database`, `on_exhausted`, and the options of `step` or `deliver`.
    A step that needs no undo says so with `compensation="none"` or `"easy"`.
    With `concurrency`, one worker runs the function at most so many times at once. For a limit
    over all workers, use `limit={"concurrency": 3, "rate": "5/s"}`, with either field or both.
    Unless the function is external, `isolation` is the level of its transaction and of its undo's:
    `"read_committed"`, `"repeatable_read"` or `"serializable"`. None of these three needs a new
    version when it changes.

    The methods of `Branches` add waits, SQL steps and calls to other services. Their plain strings
    are always text.
    """

    _is_definition = True

    def __init__(
        self,
        name: str,
        *,
        version: int,
        edition: int | None = None,
        resource: str | None = None,
        workers: str | None = None,
        input: Any = None,
        deadline: Time | None = None,
        prefix: str = _DEFAULT_PREFIX,
        on_exhausted: wire.OnExhausted | None = None,
        release_locks: wire.ReleaseLocks | None = None,
        labels: Mapping[str, str | Template] | None = None,
        queue: Mapping[str, Template | str | int | None] | None = None,
        **fields: Any,
    ) -> None:
        """The functions run in workers, at the resource `workers` unless that names another.

        With `resource`, the node's name for this application, they run behind a route at `prefix`.
        `input` is a type. Further keywords are fields of the definition, such as `locks`.

        A step that has used up its retries waits for an operator, unless `on_exhausted="abort"`.
        With `release_locks="before_deliveries"`, a failing delivery keeps no lock.
        `labels` let you find runs; a `Template` there can read `input` and `gid`.
        With `queue={"key": Template("{{input.tenant}}"), "concurrency": 5}`, only so many runs of
        one key are under way, and the others wait their turn. Either field can be left out.
        """
        if not _NAME.fullmatch(name):
            raise ValueError("a saga's name is 1 to 64 letters, digits and . _ -")
        named = ["resource", "workers", "prefix", "on_exhausted", "release_locks"]
        keywords.check(fields, keywords.OF_SAGA, f"the saga `{name}`", named)
        if type(version) is not int or version < 1:
            raise ValueError("`version` is a whole number from 1")
        check_edition(edition)
        if not _PREFIX.fullmatch(prefix):
            raise ValueError("`prefix` is a path such as /handfast/sagas")
        if resource is not None and workers is not None:
            raise ValueError("`resource` is for a route, and `workers` for workers: remove one")
        if resource is None and prefix != _DEFAULT_PREFIX:
            raise ValueError("`prefix` is for a route: remove it, or add `resource`")
        losses.check_type(input)
        schema = None if input is None else _types.schema_of(input)
        if schema is not None and schema.get("type") != "object":
            raise TypeError("`input` is a dataclass, a TypedDict or a pydantic model")
        self.name, self.version, self.prefix = name, version, prefix
        self._in_workers = resource is None
        self.resource = (workers or "workers") if resource is None else resource
        self._input = Any if input is None else input
        self._fields = present(input=values.node_schema(schema), deadline=deadline, **fields)
        self._fields["edition"] = EDITION
        if labels:
            self._fields["labels"] = dict(labels)
        if queue is not None:
            self._fields["queue"] = checked_queue(queue)
        check_choice(on_exhausted, wire.OnExhausted, "`on_exhausted`")
        check_choice(release_locks, wire.ReleaseLocks, "`release_locks`")
        if defaults := present(on_exhausted=on_exhausted, release_locks=release_locks):
            self._fields = merged(self._fields, {"defaults": defaults})
        self._library_schema = schema
        self._branches: list[dict[str, Any]] = []
        self._steps: dict[str, Step[..., Any]] = {}
        self._sealed_by: str | None = None

    def __repr__(self) -> str:
        return f"{self.name}@{self.version}"

    @property
    def transaction(self) -> _Declares:
        """Declares a step that changes the database through `db`, and nothing else.

        It takes effect exactly once, and is undone only if it has committed.
        """
        return _Declares(self, "transaction")

    @property
    def external(self) -> _Declares:
        """Declares a step with any other effect. It may run again, always with the same `key`.

        It runs outside any transaction of the SDK. Its undo runs whenever the step may have begun,
        also after a refusal, with `output=None` if it never returned.
        """
        return _Declares(self, "external")

    @property
    def after_commit(self) -> _Declares:
        """Declares a function that runs after the commit, until it succeeds."""
        return _Declares(self, "committed")

    @property
    def after_abort(self) -> _Declares:
        """Declares a function that runs after an abort and its undos, until it succeeds."""
        return _Declares(self, "aborted")

    def add(self, branch: wire.Branch) -> None:
        name = branch["name"]
        self._check_not_sealed(f"`{name}`")
        if not _NAME.fullmatch(name) or name in OWN_PARAMETERS:
            raise ValueError(
                f"`{name}` is no name for a branch: use up to 64 letters, digits and . _ -, "
                f"and none of {', '.join(OWN_PARAMETERS)}"
            )
        if any(other["name"] == name for other in self._branches):
            raise ValueError(f"`{self}` has a branch `{name}` already: give this one a `name`")
        fields: dict[str, Any] = dict(branch)
        if (on_exhausted := fields.pop("on_exhausted", None)) is not None:
            check_choice(on_exhausted, wire.OnExhausted, f"`on_exhausted` of `{name}`")
            if fields.get("kind", "step") != "step":
                raise ValueError(f"`on_exhausted` of `{name}` is only for a step: remove it")
            steps = {name: {"on_exhausted": on_exhausted}}
            self._fields = merged(self._fields, {"defaults": {"steps": steps}})
        self._branches.append(fields)

    def definition(self) -> wire.SagaDefinition:
        """The definition as the API takes it. Its strings are templates.

        Raises `ValueError` if a condition cannot tell a function's `None` from a step that has not
        run. The node does not know what a function returns.
        """
        definition = self._unchecked_definition()
        for step in self._steps.values():
            if step._branch["kind"] == "wait":
                continue
            if cause := step._functions["do"].unclear_null_test(definition["branches"]):
                raise ValueError(f"in `{self}`, {cause}")
        return definition

    def _unchecked_definition(self) -> wire.SagaDefinition:
        """For a version that is stored already, perhaps under the rules of an earlier release."""
        whole = {"name": self.name, "version": self.version, **self._fields}
        whole = DefinitionStrings(True).saga(cast(Any, {**whole, "branches": self._branches}))
        whole["branches"] = [exact_in_definition(branch) for branch in whole["branches"]]
        return cast(wire.SagaDefinition, json.loads(json.dumps(whole)))

    def _check_not_sealed(self, declared: str) -> None:
        """A later branch or undo would be missing from the stored definition, and never run."""
        if self._sealed_by:
            raise RuntimeError(
                f"{declared} is declared after `{self}` was {self._sealed_by}: declare the whole "
                "saga, and import its modules, before that"
            )

    def _seal(self, cause: str) -> None:
        """Ends the declaration. Raises `ValueError` if a reused step has missed its undo."""
        for step in self._steps.values():
            step._check_shared_undo()
        self._sealed_by = self._sealed_by or cause

    def _earlier_definition(self) -> wire.SagaDefinition | None:
        """The definition that earlier SDKs have stored for the same code, if that is another."""
        if self._library_schema == self._fields.get("input"):
            return None
        earlier = {**self._unchecked_definition(), "input": self._library_schema}
        return cast(wire.SagaDefinition, earlier)

    def _declare[**P, T](
        self,
        kind: str,
        work: Callable[P, T],
        *,
        name: str | None = None,
        database: Any = None,
        timeout: Duration | None = None,
        isolation: wire.Isolation | None = None,
        **options: Any,
    ) -> Step[P, T]:
        earlier = work if isinstance(work, Step) else None
        if earlier:
            if earlier._is_external != (kind == "external"):
                raise TypeError(f"`{earlier.name}` is of another kind in its first saga")
            work, name = earlier._functions["do"].work, name or earlier.name
            database = database or earlier._database
            isolation = isolation or earlier._isolation
        name = name or work.__name__
        check_choice(isolation, wire.Isolation, f"`isolation` of `{name}`")
        if isolation and kind == "external":
            raise ValueError(f"`{name}` is external, so it has no transaction: remove `isolation`")
        keywords.check(options, _FUNCTION_OPTIONS, f"`{name}`", ["timeout", "database"])
        has_items, is_after_abort = options.get("for_each") is not None, kind == "aborted"
        sources = self._sources(has_items, is_after_abort, "only_if" in options or "if" in options)
        is_external, in_workers = kind == "external", self._in_workers
        step = Step(
            work, name, sources, is_external=is_external, database=database, in_workers=in_workers
        )
        step._isolation = isolation
        if timeout is not None:
            options["retry"] = with_timeout(options.get("retry") or {}, timeout, name, in_workers)
            step._timeout = timeout
        if in_workers and options.get("concurrency") is not None:
            step._concurrency = options.pop("concurrency")
            check_concurrency(step._concurrency, f"`concurrency` of `{name}`")
        body = step._functions["do"].body(has_items=has_items, is_after_abort=is_after_abort)
        call = {"call": f"{self._call_of(self.name, self.version)}/{name}", "body": body}
        if kind in ("committed", "aborted"):
            when: wire.When | None = "aborted" if is_after_abort else None
            self.deliver(self.resource, call, name=name, when=when, **options)
            step._functions["do"].is_delivery = True
        else:
            if not in_workers:
                options["retry"] = self._retry(options.get("retry") or {})
            self.step(name, self.resource, call, **options)
        step._saga, step._branch, self._steps[name] = self, self._branches[-1], step
        step._functions["do"].saga_branches = lambda: self._unchecked_definition()["branches"]
        step._functions["do"].pauses = step._branch["kind"] == "step" and self._pauses(name)
        if not is_after_abort and not self._follows_a_function(step._branch):
            step._functions["do"].input_schema = self._fields.get("input")
        if earlier and "undo" in earlier._functions:
            step.undo(earlier._functions["undo"].work)
        step._originals = [earlier, *earlier._originals] if earlier else []
        for original in step._originals:
            original._copies.append(step)
        return step

    def _added_wait(self, added: None) -> Wait:
        return Wait(self, self._branches[-1])

    def _serve_undo_of_wait(
        self,
        branch: dict[str, Any],
        work: Callable[..., Any],
        sources: dict[str, Source],
        database: Any,
        isolation: wire.Isolation | None,
    ) -> dict[str, Any]:
        """Returns its call. The node makes that as a delivery, so the function is a `do`."""
        name = branch["name"]
        step = Step(work, name, sources, is_external=False, database=database)
        step._saga, step._branch, step._isolation, self._steps[name] = self, branch, isolation, step
        step._functions["do"].is_delivery = True
        body = step._functions["do"].body(has_items=False, is_after_abort=False)
        return {"call": f"{self._call_of(self.name, self.version)}/{name}", "body": body}

    def _pauses(self, name: str) -> bool:
        defaults = self._fields.get("defaults", {})
        own = defaults.get("steps", {}).get(name, {})
        return bool(own.get("on_exhausted", defaults.get("on_exhausted")) != "abort")

    def _call_of(self, name: str, version: int) -> str:
        """How the calls of a version begin if it is served in the same place as this one."""
        start = "RUN " if self._in_workers else f"POST {self.prefix}"
        return f"{start}/{name}/{version}"

    def _follows_a_function(self, branch: dict[str, Any]) -> bool:
        """Whether a function has accepted the input in every run that reaches this branch."""
        return any(
            one["name"] in self._steps
            and one["kind"] == "step"
            and not (_null_if(one) or "for_each" in one)
            and one["name"] in branch.get("after", [one["name"]])
            for one in self._branches[:-1]
        )

    def _retry(self, own: dict[str, Any]) -> dict[str, Any]:
        given = {*own, *self._fields.get("defaults", {}).get("retry", {})}
        given |= {f"{name}_ms" for name in given & {*durations.OF_RETRY}}
        return {name: value for name, value in _RETRY.items() if name not in given} | own

    def _common_sources(self) -> dict[str, Source]:
        sources = {name: Source() for name in ("db", "key", "gid", "call")}
        return {"input": Source(self._input), **sources, "uuid_key": Source(is_uuid_key=True)}

    def _sources(self, has_items: bool, is_after_abort: bool, has_if: bool) -> dict[str, Source]:
        """What the next function can take."""
        sources = self._common_sources()
        if has_items:
            sources |= {"item": Source(), "index": Source()}
        if is_after_abort:
            sources["reason"] = Source()
        for branch in self._branches:
            if branch.get("kind") == "deliver":
                continue
            # A wait's output is its signal's data, and not the result of its undo.
            step = None if branch.get("kind") == "wait" else self._steps.get(branch["name"])
            hint: Any = step._output_hint() if step else Any
            null_if = "the run aborts before it" if is_after_abort else _null_if(branch)
            is_list = "for_each" in branch
            # The function's own condition may have ruled that out.
            sources[branch["name"]] = Source(
                list[hint] if is_list else hint,
                None if has_if else null_if,
                step._functions["do"].readers if step else [],
                is_list=is_list,
                is_foreign=not (step or is_after_abort),
            )
        return sources

    def _headers(self) -> dict[str, str]:
        """Tells the node that only responses with `Handfast-Answer` are those of its functions."""
        return {} if self._in_workers else {"handfast-marked-route": self.prefix}

    def _input_of_start(self, value: Any, *, is_in_definition: bool) -> Any:
        if starts.has_template(value):
            # Only the node can check it, once it has filled in the values.
            return _types.as_input(_types.plain(value), self._library_schema)
        written = self._write_input(value)
        # A default such as a new id must not become part of a definition.
        return written.given if is_in_definition else written.sent

    def _write_input(self, value: Any) -> values.Input:
        try:
            return values.write_input(self._input, value, self._library_schema)
        except _types.Misfit as misfit:
            raise values.bad_input(misfit) from misfit

    def _checked_input(self, value: Any) -> Any:
        """Judges plain JSON too, for a start whose caller gets no response from the node."""
        input = self._write_input(value)
        if input.is_lossless:
            return input.sent
        try:
            _types.load(self._input, {} if input.sent is None else input.sent, "input")
        except _types.Misfit as misfit:
            raise values.bad_input(misfit) from misfit
        return input.sent


def _null_if(branch: dict[str, Any]) -> str | None:
    if "if" in branch:
        return "that branch is skipped"
    if branch.get("on_refusal") == "continue":
        return "that step is refused"
    return "that wait times out" if branch.get("on_timeout") == "continue" else None
