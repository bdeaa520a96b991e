"""Start-up of a process with sagas in code: are its definitions stored, and is none missing?"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, cast

from .. import wire
from .._edition import KEYS_FROM_NODE
from .._fields.event_ids import has_generated_id
from .._fields.starts import started_saga
from .._link.node_calls import Link, escape, present
from ..errors import (
    BadRequest,
    Forbidden,
    MissingHandlers,
    NotFound,
    NotHandfast,
    OpenRuns,
    ProblemError,
)
from ..saga import Saga

_log = logging.getLogger("handfast")
_GIDS_MAX = 5


class _Match(NamedTuple):
    """A definition that the node takes for its stored version. Only their limits can differ."""

    sent: wire.SagaDefinition
    stored: wire.SagaDefinition


async def register(link: Link, sagas: Sequence[Saga], ignore: Sequence[str]) -> list[OpenRuns]:
    """Checks first, so that a process that does not start has stored nothing."""
    if not sagas:
        raise RuntimeError("no saga is mounted: call `mount` first")
    for saga in sagas:
        saga._seal("registered")
    lines: list[wire.SagaLine] = await link.json("GET", "/v1/sagas")
    stored = {(line["name"], version) for line in lines for version in line["versions"]}
    resources: list[wire.Resource] = await link.json("GET", "/v1/resources")
    known = {resource["name"] for resource in resources}
    to_store: list[tuple[Saga, wire.SagaDefinition]] = []
    changed_limits: list[tuple[Saga, wire.SagaDefinition]] = []
    for saga in sagas:
        is_stored = (saga.name, saga.version) in stored
        # A token may run a stored saga without seeing its resources.
        _check_resources(saga, known, is_certain=not (is_stored and link.has_token))
        match = await _match_stored(link, saga) if is_stored else None
        if match is None:
            to_store.append((saga, saga.definition()))
        elif _limits_in(match.sent) != _limits_in(match.stored):
            changed_limits.append((saga, match.sent))
    missing: list[OpenRuns] = []
    elsewhere: list[OpenRuns] = []
    for name, version in sorted(stored - {(saga.name, saga.version) for saga in sagas}):
        own = [saga.version for saga in sagas if saga.name == name]
        # The workers of several applications can share a resource, each with its own sagas.
        if name in ignore or f"{name}@{version}" in ignore or (sagas[0]._in_workers and not own):
            continue
        if runs := await _open_runs(link, name, version, sagas):
            # A worker gets only the calls of its own versions.
            may_lack = own and (sagas[0]._in_workers or version > max(own))
            (elsewhere if may_lack else missing).append(runs)
    if missing:
        raise MissingHandlers(missing)
    for runs in elsewhere:
        _log.warning("%s; other instances must serve them", runs)
    for saga, definition in to_store:
        await _store(link, saga, definition)
    for saga, definition in changed_limits:
        await _store_limits(link, saga, definition)
    return elsewhere


def _check_resources(saga: Saga, known: set[str], *, is_certain: bool) -> None:
    for branch in saga._branches:
        resource = branch.get("resource")
        if resource is None or resource in known or started_saga(branch):
            continue
        detail = (
            f"`{branch['name']}` of `{saga}` needs the resource `{resource}`, which the node "
            "lacks, or which is outside the token's scope"
        )
        if not is_certain:
            _log.warning("%s", detail)
            return
        problem = {"status": 422, "code": "unknown_resource", "title": "No such resource."}
        cure = f"Add `[resources.{resource}]` to the node's settings, or correct the name."
        raise BadRequest(cast(wire.Problem, {**problem, "detail": detail, "cure": cure}), 422)


async def _match_stored(link: Link, saga: Saga) -> _Match | None:
    """Raises if the stored version has other content, or gives `None` on a node for development."""
    try:
        return await _compare(link, saga, {})
    except BadRequest as error:
        if error.code != "saga_version_taken":
            raise
        if await _is_for_development(link):
            return None
        if not (branches := await _with_stored_event_ids(link, saga)):
            raise _with_cure_for_shared_code(error, saga) from None
        match = await _compare(link, saga, {"branches": branches})
        _log.warning(
            "`%s` is stored with one event id for all its runs, so only the first run can append "
            "that event: raise the saga's version, and each run has its own id",
            saga,
        )
        return match


def _with_cure_for_shared_code(error: BadRequest, saga: Saga) -> BadRequest:
    """Raising a version does not help if the change also reaches the old version's definition."""
    starts = [
        child
        for branch in saga._branches
        if (child := started_saga(branch)) and f"`branches.{branch['name']}.do.body" in error.detail
    ]
    if "differs at `input" in error.detail:
        cure = (
            f"Let `{saga}` keep its own unchanged copy of the input type, even if a field was only "
            "added or is optional, and give the changed type to a new version."
        )
    elif starts:
        cure = (
            f"Let `{saga}` keep starting the same version of `{starts[0]}` in the same way, and "
            f"start the new one from a new version of `{saga.name}`."
        )
    else:
        return error
    problem: wire.Problem = {**error.problem, "cure": f"{cure} {error.cure or ''}".strip()}
    return BadRequest(problem, error.status)


async def _compare(link: Link, saga: Saga, changes: Mapping[str, Any]) -> _Match:
    path = f"/v1/sagas/{escape(saga.name)}:compare"

    async def send(definition: wire.SagaDefinition) -> _Match:
        sent = cast(wire.SagaDefinition, {**definition, **changes})
        stored: wire.Saga = await link.json("POST", path, sent, headers=KEYS_FROM_NODE)
        return _Match(sent, stored["definition"])

    try:
        return await send(saga._unchecked_definition())
    except BadRequest as error:
        if error.code != "saga_version_taken" or not (earlier := saga._earlier_definition()):
            raise
        return await send(earlier)


def _limits_in(definition: wire.SagaDefinition) -> dict[str, dict[str, Any]]:
    """By the names of their steps. The node returns a branch's limit in `defaults`."""
    steps = (definition.get("defaults") or {}).get("steps") or {}
    limits = [(name, options.get("limit")) for name, options in steps.items()]
    limits += [(branch["name"], branch.get("limit")) for branch in definition["branches"]]
    return {name: present(**limit) for name, limit in limits if limit is not None}


async def _store_limits(link: Link, saga: Saga, definition: wire.SagaDefinition) -> None:
    try:
        await _store(link, saga, definition)
    except Forbidden:
        # Otherwise an operator who changes a limit would keep such processes from starting.
        _log.warning(
            "`%s` is stored with another `limit`, which stays in force: to change it, apply the "
            "saga with a token that has the role `operate`",
            saga,
        )


async def _is_for_development(link: Link) -> bool:
    try:
        identity: wire.Identity = await link.json("GET", "/v1/login")
        return bool(identity.get("dev"))
    except ProblemError, NotHandfast:
        return False


async def _with_stored_event_ids(link: Link, saga: Saga) -> list[wire.Branch] | None:
    """Earlier SDKs have stored the generated id of a `NewEvent`. `None` if the saga has none."""
    places = [
        (branch_index, event_index)
        for branch_index, branch in enumerate(saga._branches)
        for event_index, event in enumerate(branch.get("events", ()))
        if has_generated_id(event)
    ]
    if not places:
        return None
    stored = (await _stored(link, saga.name, saga.version))["branches"]
    branches = saga._unchecked_definition()["branches"]
    try:
        for branch, event in places:
            branches[branch]["events"][event]["id"] = stored[branch]["events"][event]["id"]
    except LookupError:
        return None
    return branches


async def _store(link: Link, saga: Saga, definition: wire.SagaDefinition) -> None:
    path = f"/v1/sagas/{escape(saga.name)}"
    headers = saga._headers() | KEYS_FROM_NODE
    stored: wire.Saga = await link.json("PUT", path, definition, headers=headers)
    for finding in stored.get("findings", []):
        branch = f", branch `{finding['branch']}`" if "branch" in finding else ""
        cure = f" (better: {finding['better']})" if "better" in finding else ""
        _log.warning(
            "saga `%s`%s: %s: %s%s", saga, branch, finding["code"], finding["message"], cure
        )


async def _stored(link: Link, name: str, version: int) -> wire.SagaDefinition:
    saga: wire.Saga = await link.json(
        "GET", f"/v1/sagas/{escape(name)}", query={"version": version}
    )
    return saga["definition"]


async def _open_runs(link: Link, name: str, version: int, own: Sequence[Saga]) -> OpenRuns | None:
    """The open runs of a version, if it has functions where this process serves."""
    gids: list[str] = []
    query = {"saga": f"{name}@{version}", "state": "open", "limit": _GIDS_MAX}
    after: str | None = None
    while not gids:
        page: wire.TransactionPage = await link.json(
            "GET", "/v1/transactions", query={**query, "after": after}
        )
        gids = [run["gid"] for run in page["transactions"]]
        if page.get("unchecked"):
            _log.warning("runs of `%s` may be open at a node that is away", query["saga"])
        if (after := page.get("next")) is None:
            break
    if not gids:
        return None
    try:
        branches = (await _stored(link, name, version))["branches"]
    except NotFound:
        return None
    routes = {(saga.resource, saga._call_of(name, version)) for saga in own}
    steps = [branch["name"] for branch in branches if _route(branch) in routes]
    return OpenRuns(name, version, steps, gids) if steps else None


def _route(branch: wire.Branch) -> tuple[str, str]:
    do = branch.get("undo", "") if branch.get("kind") == "wait" else branch.get("do", "")
    call = do if isinstance(do, str) else do.get("call", "")
    return branch.get("resource", ""), call.rpartition("/")[0]
