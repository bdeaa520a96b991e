"""The run of a block in a called service. It prepares, and leaves the outcome to its caller."""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from typing import Any

from .. import wire
from .._io import AsyncIo, Backoff, ReceivedResponse, block
from .._link.node_calls import Call, Link
from .._local.seals import Seal, is_pooled
from ..errors import JoinRefused
from ..outcome import VOTES_MS, seen_in, trace, unknown
from .added_branch import Addition
from .join_headers import JOINED, JOINED_CALL, NO_BRANCHES, Headers, JoinHeader, by_name
from .late_work import LateWork
from .service_calls import Calls
from .work import Work, log

_REFUSALS = {"bad_ticket": 403, "repeated_call": 409}
_LATE = (
    "the block of this call has ended, so this work cannot be part of its transaction: "
    "do it before the handler returns, or in a new session that commits by itself"
)
_ALONE = (
    "a hook or dependency writes through a joined session after the handler has returned, so the "
    "write stays even if `%s` aborts: move it into the handler, or use a new session for it"
)


class Called(Work):
    """Reads nothing from the node, because its token may not see the transaction."""

    def __init__(self, link: Link, headers: Headers) -> None:
        received = by_name(headers)
        join = JoinHeader.parse(received.get("handfast-join"))
        super().__init__(link, join.gid)
        self.call, self._prefix = join.call, f"{join.call}:"
        self._calls = Calls(join.ticket, f"{join.call}.")
        # The owner tells a repeat of a request from another run of the same call.
        self._credentials = {
            "handfast-join": f"{join.ticket}/{join.call}",
            "handfast-owner": uuid.uuid4().hex,
        }
        self._received_trace = _trace_in(received)
        self._added: set[str] = set()
        self._may_have_added = self._is_prepared = False
        self._refusal: JoinRefused | None = None
        self._has_late_work = self._can_caller_commit = self._has_warned = False
        self._loop: asyncio.AbstractEventLoop | None = None
        self.late_work = LateWork()

    async def enter(self) -> None:
        self._begin()
        if isinstance(self.link.io, AsyncIo):
            self._loop = asyncio.get_running_loop()
        self.late_work.begin_block()
        self.is_open = True

    async def exit(self, error: BaseException | None) -> None:
        self.late_work.end_block()
        try:
            await super().exit(error)
        finally:
            # A library that leaves its transaction also restores what the first seal has replaced.
            self._seal()
            self._can_caller_commit = self._is_prepared or self.is_empty

    @property
    def is_empty(self) -> bool:
        """Whether nothing of this call is in the transaction, and nothing has failed to join it."""
        calls = self._require_calls()
        has_work = self._may_have_added or self._unfinished or calls.reported or calls.missing()
        return not (has_work or self._has_late_work or self._failure or self._refusal)

    def has_joined(self, value: object) -> bool:
        """Whether it is one of this block's sessions or connections."""
        return any(value is local.db for local in self._locals.values())

    def _close(self) -> None:
        super()._close()
        self._seal()

    def _seal(self) -> None:
        for local in self._locals.values():
            if not is_pooled(local.db):
                Seal(local.db, self._check_late_write)

    def _check_late_write(self) -> None:
        if self.late_work.is_running():
            raise self._abort_for_late_work()
        # The hooks of a whole application may write what should stay, such as an access log.
        if self._is_prepared and not self._has_warned and self.late_work.is_same_request():
            self._has_warned = True
            log.warning(_ALONE, self.gid)

    def _require_open(self) -> None:
        if self._was_entered and not self.is_open:
            raise self._abort_for_late_work()
        super()._require_open()

    def _abort_for_late_work(self) -> RuntimeError:
        """The abort has no effect if the caller has committed meanwhile."""
        error = RuntimeError(_LATE)
        had_late_work, self._has_late_work = self._has_late_work, True
        if self._can_caller_commit and not had_late_work:
            log.error("`%s` is aborted if it has not committed: %s", self.gid, _LATE)
            abort = self._send_abort(error, "work came after the response", self._credentials)
            if self._loop is None:
                block(abort)
            else:
                # Work in a thread has no event loop of its own.
                with contextlib.suppress(RuntimeError):
                    self._loop.call_soon_threadsafe(self.link.io.spawn, abort)
        return error

    def response_headers(self) -> dict[str, str]:
        if not self._is_prepared:
            raise RuntimeError("the block has not prepared: read this after it has ended well")
        names = sorted(self._added | self._require_calls().reported)
        if not names:
            return {JOINED: NO_BRANCHES, JOINED_CALL: self.call}
        return {JOINED: ", ".join(names)}

    def _trace(self) -> dict[str, str]:
        return trace(None) or self._received_trace

    async def add(self, branch: wire.Branch) -> Any:
        branch = {**branch, "name": self._prefix + branch["name"]}
        if "after" in branch:
            branch["after"] = [self._prefix + name for name in branch["after"]]
        return await super().add(branch)

    async def _session(
        self, branch: wire.SessionBranch, node_wait_seconds: float = 0
    ) -> wire.Session:
        name = self._prefix + branch["name"]
        # In a serializable transaction, the node first waits for the database's lock.
        session = await super()._session({**branch, "name": name}, VOTES_MS / 1000)
        self._added.add(name)
        # The response leaves before the decision.
        session.pop("commit", None)
        return session

    async def _send(self, addition: Addition) -> None:
        link, backoff = self.link, Backoff(0.02, 1, self.link.timeout)
        self._doubtful.add(addition.name)
        while True:
            call = await self._post(addition.body)
            self._note(seen_in(link, self.gid, call))
            if isinstance(call.last, ReceivedResponse) and call.last.status == 200:
                break
            if not await backoff.wait(link.io):
                raise unknown(link, self.gid, f"`{addition.name}` was not added in time")
        self._doubtful.discard(addition.name)
        self._added.add(addition.name)

    async def _post(self, branch: Any, node_wait_seconds: float = 0) -> Call:
        if self._refusal:
            raise self._refusal
        # A request that is cancelled may have arrived.
        had_added, self._may_have_added = self._may_have_added, True
        path = f"{self._path}/branches"
        call = await self.link.call(
            "POST", path, branch, headers=self._credentials, node_wait_seconds=node_wait_seconds
        )
        last = call.last
        is_accepted = isinstance(last, ReceivedResponse) and last.status < 300
        self._may_have_added = had_added or is_accepted or call.may_have_acted
        if isinstance(last, ReceivedResponse) and not is_accepted and (problem := last.problem()):
            if status := _REFUSALS.get(problem["code"]):
                cure = problem.get("cure", "")
                raise self._refuse(JoinRefused(status, problem["code"], problem["detail"], cure))
            if problem["code"] == "wrong_state" or "transaction" in problem:
                raise self._refuse_as_late(problem["code"])
        return call

    def _note(self, seen: wire.Transaction) -> None:
        if seen["outcome"] != "unknown":
            raise self._refuse_as_late(seen["outcome"])

    def _refuse_as_late(self, why: str) -> JoinRefused:
        detail = f"`{self.gid}` takes no more work: {why}"
        cure = "Call while the transaction is open, and before its deadline."
        return self._refuse(JoinRefused(409, "late_call", detail, cure))

    def _refuse(self, refusal: JoinRefused) -> JoinRefused:
        self._refusal = refusal
        return refusal

    async def finish(self) -> None:
        await self._prepare(self._locals)
        await self.link.io.shielded(self._end_locals())
        if self._has_late_work:
            error = RuntimeError(_LATE)
            await self.link.io.shielded(self._abort(error, None))
            raise error
        self._is_prepared = True

    async def _abort(self, error: BaseException, what: str | None) -> None:
        # After a refusal the transaction has ended, or another run of this call has its branches.
        if self._refusal is None:
            if self._may_have_added or self._require_calls().reported:
                await self._send_abort(error, what, self._credentials)
        elif isinstance(error, Exception) and error is not self._refusal:
            raise self._refusal from error


def _trace_in(headers: dict[str, str]) -> dict[str, str]:
    found, state = trace(headers.get("traceparent", "")), headers.get("tracestate", "")
    if found and state and state.isascii() and state.isprintable():
        found["tracestate"] = state
    return found
