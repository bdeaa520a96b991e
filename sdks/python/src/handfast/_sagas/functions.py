"""A function of a saga: what its parameters ask for, and how a call fills them in."""

from __future__ import annotations

import inspect
import logging
import types
import typing
from annotationlib import Format
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any

from .. import _types, json
from .._call import Call
from .._db.connection import resolved
from .._guesses import nothing
from .._local.watch import Misuse
from ..barrier import LATER, Refused
from ..errors import RetryLater
from ..template import Template
from . import defaults, losses, lost_parts, outputs, returned, values

OWN_PARAMETERS = ("input", "db", "key", "gid", "call", "item", "index", "output", "reason")
_NAME_BYTES_MAX = 128
_UNTYPED = ("db", "key", "gid", "call")
_log = logging.getLogger("handfast")


class BadInput(Refused):
    """The body does not fit the function's types, so the function has not run."""


@dataclass(frozen=True)
class Source:
    """A value that a parameter can ask for by its name."""

    hint: Any = Any
    """The type of a parameter without an annotation."""
    null_if: str | None = None
    """When there is no value, so that an annotation must allow `None`."""
    readers: list[values.Reader] = field(default_factory=list)
    """Gets the type of each parameter that takes the value."""
    is_list: bool = False
    is_foreign: bool = False
    """Whether it is the output of a branch that is no function."""
    is_uuid_key: bool = False
    """Whether it is the step's key as a UUID. A branch may be named `uuid_key`, and then wins."""


class Function:
    """A do, an undo or a delivery. Raises `TypeError` if a parameter cannot be filled in."""

    def __init__(self, work: Callable[..., Any], name: str, sources: Mapping[str, Source]) -> None:
        self.work, self.name, self._input = work, name, sources["input"].hint
        self.is_async = any(map(inspect.iscoroutinefunction, (work, type(work).__call__)))
        # A name that is imported only for type checkers stays a reference, until `_hint` needs it.
        signature = inspect.signature(work, annotation_format=Format.FORWARDREF)
        self.returns = self._hint("return", signature.return_annotation, Any)
        self.readers: list[values.Reader] = []
        self.is_delivery = False
        self.is_external = False
        self.pauses = False
        """Whether it is the do of a step without `on_exhausted="abort"`."""
        self.has_undo_with_output = False
        self.input_schema: _types.Schema | None = None
        """Set if no other function may have checked the input before this one."""
        self.saga_branches: Callable[[], Any] | None = None
        """Set for a do. Called only once the saga is served, because later branches have a say."""
        self._sources = sources
        self._warned_subjects: dict[str, object] = {}
        self._hints: dict[str, Any] = {}
        for one in signature.parameters.values():
            is_keyword = one.kind in (one.POSITIONAL_OR_KEYWORD, one.KEYWORD_ONLY)
            if one.name not in sources or not is_keyword:
                raise TypeError(
                    f"`{name}` has the parameter `{one.name}`, which is no earlier branch with an "
                    f"output. It can take these, by keyword: {', '.join(sources)}"
                )
            source = sources[one.name]
            hint = self._hints[one.name] = self._parameter_hint(one, source)
            source.readers.append(values.Reader(hint, source.is_list))

    @property
    def reported_name(self) -> str | None:
        """The name that operators see with a failure, unless it would tell them nothing."""
        name = str(getattr(self.work, "__name__", ""))
        if not name.isidentifier() or name in ("do", "undo", "_"):
            return None
        return name.encode()[:_NAME_BYTES_MAX].decode(errors="ignore")

    @property
    def takes_db(self) -> bool:
        return "db" in self._hints

    @property
    def takes_output(self) -> bool:
        return "output" in self._hints

    def _parameter_hint(self, parameter: inspect.Parameter, source: Source) -> Any:
        if parameter.name in _UNTYPED or source.is_uuid_key:
            return Any
        hint = self._hint(parameter.name, parameter.annotation, None)
        if hint is None:
            is_input = parameter.name == "input"
            return source.hint if is_input else typing.Optional[source.hint]  # noqa: UP045
        if source.null_if and not _types.allows_none(hint):
            raise TypeError(
                f"`{parameter.name}` of `{self.name}` is None if {source.null_if}: "
                "add `| None` to its type, and handle that"
            )
        return hint

    def _hint(self, name: str, annotation: Any, default: Any) -> Any:
        if annotation is inspect.Parameter.empty:
            return default
        # One at a time, because the type of `db` is often imported only for type checkers.
        holder = types.SimpleNamespace(__annotations__={name: annotation})
        names = getattr(inspect.unwrap(self.work), "__globals__", {})
        try:
            hint = typing.get_type_hints(holder, names)[name]
            losses.check_type(hint)
            _types.schema_of(hint)
        except (NameError, TypeError) as error:
            raise TypeError(f"the type of `{name}` in `{self.name}`: {error}") from error
        return hint

    def body(self, *, has_items: bool, is_after_abort: bool) -> dict[str, Any]:
        """The body of its call in the definition."""
        fields = ["input", *["item", "index"] * has_items, *["reason"] * is_after_abort]
        body: dict[str, Any] = {name: Template("{{" + name + "}}") for name in fields}
        end = "?}}" if is_after_abort else "}}"
        if needs := [name for name in self._hints if self._is_output(name)]:
            body["outputs"] = {name: Template("{{" + name + end) for name in needs}
        return body

    def _is_output(self, name: str) -> bool:
        """Whether a parameter takes the output of an earlier branch."""
        return name not in OWN_PARAMETERS and not self._sources[name].is_uuid_key

    async def run(self, call: Call, db: Any, output: bytes | None) -> bytes:
        """Runs the function, and returns its output as JSON. `output` is that of an undo's do."""
        try:
            arguments = self._arguments(call, db, output)
        except defaults.VaryingDefault as misfit:
            raise BadInput({"code": "bad_input", "detail": str(misfit)[:1000]}) from misfit
        except _types.Misfit as misfit:
            raise self._cannot_run("bad_input", str(misfit)[:1000]) from misfit
        result = await self._result(arguments)
        if result is LATER:
            raise Misuse(
                f"`{self.name}` has returned LATER, which a function of a saga cannot do: return "
                "an output, and let the saga `wait` for a signal that the job sends when it ends"
            )
        if result is None and call._has_plain_key and self._instead_of_null:
            return self._instead_of_null
        place = f"the result of {self.name}"
        if call.kind == "undo" or self.is_delivery:
            return outputs.write_unread(self.returns, result, place, is_undo=call.kind == "undo")
        written = outputs.write(self.returns, result, self.readers, place)
        if not written.has_json and not self.is_external and self.readers:
            # A rollback leaves no effect, while a commit would leave one that nobody can find.
            raise Misuse(
                f"`{place}`, a {type(result).__name__}, has no JSON, and another function takes "
                "it: return plain data, such as an id"
            )
        if written.loss:
            self._warn_once("output", f"an output travels as its JSON, and {written.loss}")
        if not written.is_complete and self.has_undo_with_output:
            return json.dumps(lost_parts.marked(json.loads(written.body))).encode()
        return written.body

    def _cannot_run(self, code: str, detail: str) -> Exception:
        """A refusal would cancel the run, although a corrected program could finish it."""
        if self.pauses:
            return Misuse(f"`{self.name}` cannot take its values: {detail} ({code})")
        return BadInput({"code": code, "detail": detail})

    def _warn_once(self, subject: str, message: str) -> None:
        # `setdefault` is atomic, so only one of several threads finds its own token.
        token = object()
        if self._warned_subjects.setdefault(subject, token) is token:
            _log.warning("%s", message)

    def unclear_null_test(self, branches: Any) -> str | None:
        """Cause and cure, if a condition cannot tell a result of `None` from a step not run."""
        name = self.name
        if not _types.allows_none(self.returns):
            return None
        if any(one["name"] == name and "for_each" in one for one in branches):
            return None
        # None is a value, so null is clear once the step is known to be done.
        if nothing.output_for(name, branches) is None:
            return None
        tests = [text for branch in branches for text in nothing.null_tests(name, branch)]
        if all(f"ran({name})" in text for text in tests):
            return None
        return (
            f"a condition compares `{name}` with null, and `{name}` may return None. To test "
            f"the step, write `refused({name})` or `ran({name})`. To test its value, declare "
            f"a type such as `-> dict | None`, and write `ran({name}) && {name} == null`"
        )

    async def _result(self, arguments: dict[str, Any]) -> Any:
        result = None
        try:
            result = self.work(**arguments)
            return await resolved(result)
        except Refused, RetryLater:
            raise
        except Exception as error:
            if refusal := returned.refusal_in(error):
                raise refusal from None
            if later := returned.retry_later_in(error):
                raise later from None
            has_no_loop = inspect.iscoroutine(result) and not self.is_async
            if has_no_loop and isinstance(error, RuntimeError):
                raise Misuse(
                    f"`{self.name}` has returned a coroutine, which has no event loop: declare "
                    "the function, and the wrappers of its decorators, with `async def`"
                ) from error
            raise

    @cached_property
    def _instead_of_null(self) -> bytes | None:
        """The conditions of a version that is stored without an edition may rely on it."""
        # With a type such as `Row | None`, None is a value of its own.
        if self.saga_branches is None or self.returns not in (Any, type(None)):
            return None
        output = nothing.output_for(self.name, self.saga_branches())
        if output == nothing.MARK and self.returns is Any and nothing.returns_values(self.work):
            return None
        return None if output is None else json.dumps(output).encode()

    def _arguments(self, call: Call, db: Any, output: bytes | None) -> dict[str, Any]:
        body = call.json
        # Without a barrier, the output of an undo's do comes in the body.
        own_output = json.loads(output) if output else body.pop("output", None)
        stored = {**body.get("outputs", {}), "output": own_output}
        self._check_complete(stored)
        given = {name: lost_parts.unmarked(one) for name, one in stored.items()} | body
        given |= {"db": db, "key": call._step_key, "gid": call.gid, "call": call}
        given |= {name: call.uuid_key for name in self._hints if self._sources[name].is_uuid_key}
        # A run with input that only Python refuses stops at its first function.
        if self.input_schema is not None:
            warn = partial(self._warn_once, "defaults of input")
            values.check_input(self._input, body.get("input"), self.input_schema, warn)
        elif "input" not in self._hints and call.kind == "do":
            _types.load(self._input, body.get("input"), "input")
        if output and given["output"] is None and not _types.allows_none(self._hints.get("output")):
            # An undo must not be stuck because it has declared a dict for a step without output.
            given["output"] = {}
        arguments = {
            name: _types.load(hint, given.get(name), name) for name, hint in self._hints.items()
        }
        for name, hint in self._hints.items():
            if self._sources[name].is_foreign and call.kind == "do":
                warn = partial(self._warn_once, f"defaults of {name}")
                defaults.check_fixed(hint, given.get(name), arguments[name], name, warn)
        return arguments

    def _check_complete(self, stored: Mapping[str, Any]) -> None:
        """A mark must not pass for an output, and an undo would take `None` for "no effect"."""
        for name in sorted(stored.keys() & self._hints.keys()):
            what = "its step's output" if name == "output" else f"the output of `{name}`"
            if values.is_omitted(stored[name]):
                detail = (
                    f"{what} was too long to be kept: return a reference to it. After a restore, "
                    "the barrier may have blanked it"
                )
                raise self._cannot_run("missing_output", detail)
            if name == "output" and lost_parts.is_marked(stored[name]):
                detail = f"JSON could not hold {what}, or a part of it: return plain data"
                raise self._cannot_run("missing_output", detail)
