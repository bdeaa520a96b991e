"""Calls that begin, decide or watch a transaction, and what their answers mean."""

from __future__ import annotations

import contextlib
import math
import re
import sys
import uuid
from collections.abc import Coroutine, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, cast, overload

from . import json, wire
from ._edition import KEYS_FROM_NODE
from ._fields import keywords
from ._fields.durations import delay_field, seconds_of
from ._fields.labels import with_label_texts
from ._fields.templates import DefinitionStrings, Strings
from ._io import Backoff, ReceivedResponse
from ._link import test_mode
from ._link.node_calls import Call, Link, escape, present
from ._parent import current_parent
from ._sagas import lost_parts, values
from ._waiting import own_steps
from .audit import because
from .branches import exact, exact_in_definition
from .errors import (
    Aborted,
    BadRequest,
    Busy,
    NotFound,
    NotHandfast,
    Paused,
    ProblemError,
    Unknown,
    Unreachable,
)
from .saga import Saga, Step
from .template import literal

# The node's defaults, from which the time for an answer is worked out.
VOTES_MS = 5_000
LOCK_WAIT_MS = 5_000
STEP_MS = 30_000
POLL_MS = 3_600_000
# The node answers at once if a run waits for longer than this.
SHORT_WAIT_MS = 5_000
# How long the request that starts a saga waits for its outcome, unless the caller says otherwise.
_RUN_SECONDS = 60
_UNDECIDED = "it was not decided in time"

_LATER_TRY = re.compile(r".+:try[0-9]+")
_TRACEPARENT = re.compile(r"[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}")


@dataclass(frozen=True)
class Committed:
    """A transaction that has committed."""

    transaction: wire.Transaction

    @property
    def gid(self) -> str:
        return self.transaction["gid"]

    @property
    def outputs(self) -> dict[str, Any]:
        """The output of each step and reservation that has one, by name."""
        views = self._branches()
        return {
            one["name"]: lost_parts.unmarked(output_of(one)) for one in views if "output" in one
        }

    @overload
    def output[T](self, step: Step[..., Coroutine[Any, Any, T]]) -> T: ...
    @overload
    def output[T](self, step: Step[..., T]) -> T: ...
    @overload
    def output(self, step: str) -> Any: ...
    def output(self, step: Step[..., Any] | str) -> Any:
        """A step's output with its declared type, or as JSON for a name. `for_each` gives a list.

        It is `None` if the step was skipped or refused.
        """
        name = step if isinstance(step, str) else step.name
        if (view := next((one for one in self._branches() if one["name"] == name), None)) is None:
            raise ValueError(f"`{self.gid}` has no branch `{name}`")
        output = lost_parts.unmarked(output_of(view))
        # The node does not show the outputs of a list that are too long together.
        has_outputs = view.get("kind") != "deliver" and view.get("items", {}).get("done", 0) > 0
        if values.is_omitted(output) or (has_outputs and output is None):
            raise ValueError(f"the output of `{name}` was too long to be kept: return a reference")
        if isinstance(step, str) or (output is None and view.keys() & {"skipped", "refusal"}):
            return output
        return step._read_output(output)

    @property
    def results(self) -> dict[str, list[wire.ResultSet]]:
        """The rows of statements with `returns`, by the name of their branch."""
        return self.transaction.get("results", {})

    def _branches(self) -> list[wire.BranchView]:
        if self.transaction.get("erased"):
            raise ValueError(f"`{self.gid}` has committed, but its outputs are erased")
        return self.transaction.get("branches", [])


@dataclass(frozen=True)
class Started:
    """A run that the node has. `wait` of the client gives its outcome, also in another process."""

    transaction: wire.Transaction

    @property
    def gid(self) -> str:
        return self.transaction["gid"]


def output_of(view: wire.BranchView) -> Any:
    """The node adds the output as text where `output` has a rounded number."""
    return json.loads(view["output_json"]) if "output_json" in view else view.get("output")


def gid_or_new(link: Link, gid: str | None) -> str:
    return link.gid_prefix + str(uuid.uuid4()) if gid is None else gid


async def begin(
    link: Link, path: str, body: dict[str, Any], is_made: bool, **options: Any
) -> tuple[str, Call]:
    """Sends a request that starts a transaction, and returns its gid and the call.

    A gid that the client has made gets the token's prefix, if the node refuses it without.
    """

    async def send(gid: str) -> Call:
        return await link.call("POST", path, {**body, "gid": gid}, **options)

    gid, call = body["gid"], await send(body["gid"])
    last = call.last
    if (
        not is_made
        or call.may_have_acted
        or not isinstance(last, ReceivedResponse)
        or last.status != 403
    ):
        return gid, call
    problem = last.problem()
    prefixes = problem.get("prefixes") if problem and problem["code"] == "out_of_scope" else None
    if not prefixes or gid.startswith(tuple(prefixes)):
        return gid, call
    link.gid_prefix = prefixes[0]
    gid = gid_or_new(link, None)
    return gid, await send(gid)


def path_of(gid: str) -> str:
    return f"/v1/transactions/{escape(gid)}"


def trace(traceparent: str | None) -> dict[str, str]:
    """The headers of the given trace, or else of OpenTelemetry's current span."""
    if traceparent is not None:
        # It usually comes from a stranger's request, which a bad one must not fail.
        return {"traceparent": traceparent} if _TRACEPARENT.fullmatch(traceparent) else {}
    headers: dict[str, str] = {}
    if "opentelemetry.trace" in sys.modules:
        from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

        TraceContextTextMapPropagator().inject(headers)
    return headers


def unknown(link: Link, gid: str, why: str, seen: wire.Transaction | None = None) -> Unknown:
    ask_at = link.bases[link.at] + path_of(gid)
    if seen and (branch := _paused_branch(seen)):
        return Paused(seen, branch, ask_at)
    return Unknown(why, gid=gid, ask_at=ask_at, transaction=seen)


def _paused_branch(seen: wire.Transaction) -> wire.BranchView | None:
    views = seen.get("branches", [])
    return next((one for one in views if one.get("waits_for") == "operator"), None)


def seen_in(link: Link, gid: str, call: Call) -> wire.Transaction:
    """The transaction in an answer. Raises `HandfastError` only if the call changed nothing."""
    last = call.last
    if isinstance(last, ReceivedResponse):
        if 200 <= last.status < 300:
            with contextlib.suppress(ValueError):
                seen = json.loads(last.body)
                if isinstance(seen, dict) and seen.get("gid") == gid and "outcome" in seen:
                    return cast(wire.Transaction, seen)
            raise unknown(link, gid, "the answer is not that of a Handfast node")
        problem = last.problem()
        if problem and "transaction" in problem:
            return problem["transaction"]
        if problem and problem["code"] == "other_content" and problem.get("differs"):
            # Other work has the gid, so the node has accepted no earlier attempt either.
            raise link.error(call)
    error = link.error(call)
    raise unknown(link, gid, str(error)) if call.may_have_acted else error


def committed(link: Link, seen: wire.Transaction) -> Committed:
    """Raises `Aborted` or `Unknown` unless the transaction has committed."""
    if seen["outcome"] == "committed":
        return Committed(seen)
    if seen["outcome"] == "aborted":
        raise Aborted(seen)
    why = "it was not decided when the node last answered"
    if waiting := seen.get("waiting"):
        why = f"it waits at `{waiting[0]['branch']}`: use `start` or `start_saga`, and `wait` later"
    elif queued := seen.get("queued"):
        why = f"it is queued {_queued_for(queued)}: use `wait` for its outcome"
    raise unknown(link, seen["gid"], why, seen)


def _queued_for(queued: wire.QueuedRun) -> str:
    if queued["locks"]:
        return f"for `{'`, `'.join(queued['locks'])}`"
    return "with a `delay`" if "delayed_until_ms" in queued else "in its saga's `queue`"


def unless_aborted(seen: wire.Transaction) -> wire.Transaction:
    """Raises `Aborted` if the transaction has aborted already."""
    if seen["outcome"] == "aborted":
        raise Aborted(seen)
    return seen


def started(seen: wire.Transaction) -> Started:
    return Started(unless_aborted(seen))


async def wait(
    link: Link,
    gid: str,
    within: float,
    seen: wire.Transaction | None = None,
    *,
    may_be_absent: bool = False,
    follows_tries: bool = True,
) -> Committed:
    """Asks until the newest try is decided or paused, or the time is over.

    With `may_be_absent`, the run's start may still be in an outbox table.
    """
    backoff, why = Backoff(0.02, 1, within), _UNDECIDED
    newest_try = gid
    while seen is None or seen["outcome"] == "unknown":
        try:
            seen = await link.json("GET", path_of(newest_try), patience=backoff.left())
            why = _UNDECIDED
        except (Unreachable, Busy, NotHandfast) as error:
            why = str(error)
        except ProblemError as error:
            if newest_try != gid:
                # The next try may begin later, or have committed, so this is no failure.
                raise unknown(
                    link, gid, f"it was tried again as `{newest_try}`: {error}"
                ) from error
            if not may_be_absent:
                raise
            if error.code != "no_such_transaction":
                # A `HandfastError` would say that the start has had no effect.
                raise unknown(link, gid, str(error), seen) from error
            why = "it has not appeared yet: its row is uncommitted, rolled back, or not yet taken"
        if follows_tries and seen and (later := seen.get("restarted_as") or seen.get("later_try")):
            newest_try, seen = later, None
            continue
        if seen and seen["outcome"] == "unknown":
            if _paused_branch(seen):
                break
            own_steps.warn_of_run(seen)
        if (seen is None or seen["outcome"] == "unknown") and not await backoff.wait(link.io):
            raise unknown(link, gid, why, seen)
    return committed(link, seen)


def step_time(branch: wire.Branch) -> float:
    """The most seconds for which the node holds back its answer because of this branch."""
    if branch.get("kind") == "wait":
        return SHORT_WAIT_MS / 1000
    if branch.get("kind") != "step":
        return 0
    calls = seconds_of(branch.get("retry", {}), "within", STEP_MS)
    polls = seconds_of(branch["poll"], "within", POLL_MS) if "poll" in branch else 0
    return calls + polls + seconds_of(branch, "reply_within", 0)


def vote_time(fields: Mapping[str, Any]) -> float:
    return seconds_of(fields, "timeout", VOTES_MS)


def lock_time(fields: Mapping[str, Any]) -> float:
    return seconds_of(fields, "lock_wait", LOCK_WAIT_MS) if fields.get("locks") else 0


async def submit(
    link: Link, branches: Iterable[wire.Branch], traceparent: str | None, **fields: Any
) -> wire.Transaction:
    fields = present(**fields)
    gid, strings = gid_or_new(link, fields.get("gid")), Strings(link.literal_strings)
    sent = [exact(strings.branch(branch)) for branch in branches]
    fields = strings.request(fields)
    work = vote_time(fields) + sum(map(step_time, sent))
    if fields.get("wait") == "none":
        work = 0
    else:
        own_steps.warn_of_branches(sent)
    node_wait_seconds = lock_time(fields) + min(work, seconds_of(fields, "deadline", float("inf")))
    body = {**fields, "gid": gid, "branches": sent}
    # A snapshot read is not recorded, so there is nothing to ask for later.
    headers, reads = trace(traceparent), fields.get("isolation") == "snapshot"
    path, is_made = "/v1/transactions", "gid" not in fields
    gid, call = await begin(
        link, path, body, is_made, headers=headers, node_wait_seconds=node_wait_seconds, reads=reads
    )
    return seen_in(link, gid, call)


async def run_saga(
    link: Link, name: str | Saga, within: float, traceparent: str | None, **fields: Any
) -> wire.Transaction:
    if isinstance(name, Saga):
        return await _run_own_version(link, name, within, traceparent, fields)
    # This also converts a framework's values, as for `tx.start_saga`.
    fields["input"] = literal(fields["input"])
    return await _run_stored(
        link, name, fields, headers=trace(traceparent), node_wait_seconds=within
    )


async def run_to_commit(
    link: Link, name: str | Saga, within: float | None, traceparent: str | None, **fields: Any
) -> Committed:
    """A run in workers may take hours, so it is awaited beyond the request that starts it."""
    if not (isinstance(name, Saga) and name._in_workers):
        own_steps.warn_of_saga(name.name if isinstance(name, Saga) else name)
        within = _RUN_SECONDS if within is None else within
        backoff = Backoff(0.05, 1, within)
        seen = await run_saga(link, name, within, traceparent, **fields)
        # The node responds early for a run that waits for its turn or its delay.
        if seen.get("queued", {}).keys() & {"key", "delayed_until_ms"}:
            return await wait(link, seen["gid"], backoff.left(), seen)
        return committed(link, seen)
    backoff = Backoff(0.05, 1, math.inf if within is None else within)
    node_wait_seconds = min(backoff.left(), _RUN_SECONDS)
    seen = await _run_own_version(
        link, name, node_wait_seconds, traceparent, fields, repeats=backoff
    )
    return await wait(link, seen["gid"], backoff.left(), seen)


def _is_refused(call: Call) -> bool:
    """Whether the node has refused the last attempt, and would refuse another."""
    last = call.last
    if not isinstance(last, ReceivedResponse) or last.problem() is None:
        return False
    return last.status < 500 and last.status not in (408, 429)


def _running_try(call: Call) -> str | None:
    """After a restart, a repeated start shows the undecided try under that try's own gid."""
    if isinstance(call.last, ReceivedResponse) and call.last.status == 202:
        with contextlib.suppress(ValueError):
            seen = json.loads(call.last.body)
            gid = seen.get("gid") if isinstance(seen, dict) else None
            if isinstance(gid, str) and _LATER_TRY.fullmatch(gid):
                return gid
    return None


async def _run_stored(
    link: Link, name: str, fields: dict[str, Any], repeats: Backoff | None = None, **options: Any
) -> wire.Transaction:
    """With `repeats`, a request that may have arrived is sent until the node responds to it."""
    keywords.check(fields, keywords.OF_RUN, f"a run of `{name}`", ["within", "traceparent"])
    gid, is_made = gid_or_new(link, fields["gid"]), fields["gid"] is None
    body = {**with_label_texts(present(**fields)), "gid": gid}
    delay = body.pop("delay", None)
    body |= delay_field(delay)
    if test_mode.active and body.get("wait") == "none":
        test_mode.active._add_start(name, json.loads(json.dumps(body)))
        return {"gid": gid, "outcome": "unknown", "state": "running"}
    path = f"/v1/sagas/{escape(name)}:run"
    if parent := current_parent():
        options["headers"] = {**options.get("headers", {}), "handfast-parent": parent}
    gid, call = await begin(link, path, body, is_made, **options)
    while True:
        try:
            return seen_in(link, _running_try(call) or gid, call)
        except Unknown:
            # Polling cannot replace the response: the gid may belong to other work.
            if repeats is None or _is_refused(call) or not await repeats.wait(link.io):
                raise
        left = repeats.left()
        options |= {
            "node_wait_seconds": min(left, _RUN_SECONDS),
            "patience": min(left, link.timeout),
        }
        _, repeated = await begin(link, path, {**body, "gid": gid}, False, **options)
        call = Call(repeated.last, may_have_acted=True)


async def _run_own_version(
    link: Link,
    saga: Saga,
    within: float,
    traceparent: str | None,
    fields: dict[str, Any],
    repeats: Backoff | None = None,
) -> wire.Transaction:
    if fields.get("version") not in (None, saga.version):
        raise ValueError(f"`{saga}` runs only with its own version")
    headers, input = trace(traceparent) | saga._headers(), saga._write_input(fields["input"])
    fields = {**fields, "input": input.sent, "version": saga.version}
    options = {"headers": headers, "node_wait_seconds": within, "lean": saga._in_workers}
    try:
        return await _run_stored(link, saga.name, fields, repeats, **options)
    except BadRequest as error:
        if error.code != "other_content" or fields["gid"] is None:
            raise
        # A caller's retry has new defaults, and may reach other code. It must still get its run.
        try:
            run: wire.Transaction = await link.json("GET", path_of(fields["gid"]))
        except NotFound:
            # Only a later try is left, and the gid is still taken.
            raise error from None
        name, _, version = run.get("saga", "").partition("@")
        if name != saga.name:
            raise
        repeated = {**fields, "input": input.as_in(run.get("input")), "version": int(version)}
        if repeated == fields:
            raise
    if repeats:
        options["node_wait_seconds"] = min(repeats.left(), within)
    return await _run_stored(link, name, repeated, repeats, **options)


async def delete_saga(link: Link, name: str) -> None:
    # A second attempt could delete a version that somebody has applied in between.
    await link.json("DELETE", f"/v1/sagas/{escape(name)}", once=True)


async def apply_saga(
    link: Link, definition: wire.SagaDefinition, reason: str | None, is_literal: bool | None
) -> wire.Saga:
    if is_literal is None:
        is_literal = link.literal_strings_in_definitions
    body = DefinitionStrings(is_literal).saga(definition)
    body["branches"] = [exact_in_definition(branch) for branch in body["branches"]]
    path = f"/v1/sagas/{escape(definition['name'])}"
    headers = {**because(reason), **KEYS_FROM_NODE}
    return cast(wire.Saga, await link.json("PUT", path, body, headers=headers))
