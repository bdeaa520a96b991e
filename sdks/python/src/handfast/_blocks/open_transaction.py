"""An open transaction, from the start of a block to its outcome."""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Iterable, Mapping
from typing import Any

from .. import wire
from .._db.driver_errors import is_conflict, is_of_a_database
from .._io import Backoff, ReceivedResponse
from .._link.node_calls import Call, Link, present
from .._local.interface import release
from .._waiting import own_steps
from ..errors import Aborted, AlreadyCommitted, HandfastError, Unknown
from ..outcome import (
    Committed,
    begin,
    lock_time,
    output_of,
    seen_in,
    trace,
    unknown,
    vote_time,
)
from .added_branch import Addition
from .service_calls import Calls
from .work import Work, log

Sessions = Iterable[str] | Mapping[str, str]
"""Resources, or the resource for each name."""

# How long a task that is cancelled during the commit still waits for the outcome, in seconds.
_LAST_WAIT = 1.0
# How long the node waits for the databases under `ack: applied`, in seconds.
_APPLY_WAIT = 5.0
# The kinds of branches that `ack: applied` does not wait for.
_NOT_APPLIED = ("deliver", "step", "wait")
# The states of a branch that needs nothing more for the commit.
_APPLIED = ("finished", "done", "skipped", "read-only")


class Open(Work):
    """The run of a block that opens the transaction. Only it sends `:commit`, at its end."""

    def __init__(
        self,
        link: Link,
        gid: str | None,
        traceparent: str | None = None,
        sessions: Sessions | None = None,
        **fields: Any,
    ) -> None:
        if isinstance(sessions, str):
            raise TypeError(f"`sessions` is a list of resources: write [{sessions!r}]")
        super().__init__(link, gid)
        self._is_made = gid is None
        self.is_gid_known = False
        """Whether the application has read it, and may have stored it."""
        self.result: Committed | None = None
        self.aborted: Aborted | None = None
        self.has_other_owner = False
        self._traceparent = traceparent
        self._fields = self._strings.request(present(**fields))
        # Objects that were loaded before the block would look as if its locks protected them.
        self._may_adopt = not (self._fields.get("locks") or "isolation" in self._fields)
        # The owner tells a repeat of a request from another run under the same gid.
        self._owner = os.urandom(16).hex()
        self._declared: dict[str, str] = (
            dict(sessions) if isinstance(sessions, Mapping) else {r: r for r in sessions or ()}
        )
        self._statements: dict[str, wire.Session] = {}
        self._has_database_branch = self._has_branch_to_apply = False

    async def enter(self) -> None:
        self._begin()
        await self._note_begin(await self._send_begin(self._trace()))

    async def _send_begin(self, headers: dict[str, str]) -> Call:
        body = {**self._fields, "gid": self.gid, "open": True, "owner": self._owner}
        if "ask" not in body:
            body.setdefault("joinable", True)
        if self._declared:
            body["sessions"] = self._declared
        node_wait_seconds = lock_time(self._fields)
        path = "/v1/transactions"
        try:
            opening = begin(
                self.link,
                path,
                body,
                self._is_made,
                headers=headers,
                node_wait_seconds=node_wait_seconds,
            )
            self._gid, call = await opening
        except asyncio.CancelledError as error:
            self.link.io.spawn(self._abort_unseen(body, node_wait_seconds, error))
            raise
        return call

    async def _note_begin(self, call: Call) -> None:
        try:
            await self._read_begin(call)
        except Aborted as aborted:
            if self.has_other_owner or "decided_at_ms" in aborted.transaction:
                is_outbox = "ask" in self._fields
                aborted._mark_as_earlier("a new gid" if is_outbox else "`hf.retry(gid, work)`")
            raise

    async def _read_begin(self, call: Call) -> None:
        problem = call.problem()
        # With `differs`, the gid is not that of another run of this block, and `seen_in` raises.
        if problem and problem["code"] == "other_content" and not problem.get("differs"):
            self.has_other_owner = True
            self._note((await self._outcome()).transaction)
        seen = seen_in(self.link, self.gid, call)
        # Errors keep the transaction, and must not show its ticket.
        if ticket := seen.pop("join", None):
            self._calls = Calls(ticket, "call")
        self._statements = seen.pop("sessions", {})
        self._note(seen)
        self.is_open = True

    async def _abort_unseen(
        self, body: dict[str, Any], node_wait_seconds: float, error: BaseException
    ) -> None:
        """Frees the locks of a transaction that a cancelled request has opened."""
        with contextlib.suppress(HandfastError, Unknown):
            await self.link.json("GET", self._path, patience=0)
            # This fails if the gid belongs to another run.
            await self.link.json(
                "POST", "/v1/transactions", body, node_wait_seconds=node_wait_seconds, patience=0
            )
            await self._abort(error, None)

    def _trace(self) -> dict[str, str]:
        return trace(self._traceparent)

    def _note(self, seen: wire.Transaction) -> None:
        self.outcome = seen["outcome"]
        if self.outcome == "committed":
            self.result = Committed(seen)
            raise AlreadyCommitted(seen)
        if self.outcome == "aborted":
            self.aborted = Aborted(seen)
            raise self.aborted

    async def add(self, branch: wire.Branch) -> Any:
        output = await super().add(branch)
        self._has_database_branch |= "sql" in branch
        return output

    async def _post(self, branch: Any, node_wait_seconds: float = 0) -> Call:
        return await self.link.call(
            "POST", f"{self._path}/branches", branch, node_wait_seconds=node_wait_seconds
        )

    async def _send(self, addition: Addition) -> Any:
        link, name, body = self.link, addition.name, addition.body
        node_wait_seconds = addition.seconds
        backoff = Backoff(0.02, 1, node_wait_seconds + link.timeout)
        was_doubtful = name in self._doubtful
        self._doubtful.add(name)
        self._has_branch_to_apply |= addition.kind not in _NOT_APPLIED
        if body and addition.kind == "step":
            own_steps.warn_of_step(body)
        call = await self._post(body, node_wait_seconds)
        try:
            seen = seen_in(link, self.gid, call)
        except HandfastError:
            if not was_doubtful:
                self._doubtful.discard(name)
            raise
        self._note(seen)
        while (view := _ready(seen, name)) is None:
            if not await backoff.wait(link.io):
                raise unknown(link, self.gid, f"`{name}` was not done in time", seen)
            with contextlib.suppress(HandfastError):
                seen = await link.json("GET", self._path, patience=0)
                # The transaction's deadline ends a wait, so only a silent node ends this one.
                if seen.get("waiting"):
                    backoff.extend(node_wait_seconds + link.timeout - backoff.left())
            self._note(seen)
        self._doubtful.discard(name)
        return output_of(view)

    async def _session(
        self, branch: wire.SessionBranch, node_wait_seconds: float = 0
    ) -> wire.Session:
        name, self._has_database_branch = branch["name"], True
        if (declared := self._declared.get(name, branch["resource"])) != branch["resource"]:
            raise ValueError(f"`sessions` gives `{name}` the resource `{declared}`: join that one")
        # Under `serializable`, the node first waits for the database's lock.
        if "isolation" in self._fields:
            node_wait_seconds = vote_time(self._fields)
        return self._statements.get(name) or await self._new_session(branch, node_wait_seconds)

    async def _new_session(
        self, branch: wire.SessionBranch, node_wait_seconds: float
    ) -> wire.Session:
        return await super()._session(branch, node_wait_seconds)

    def _check_complete(self) -> None:
        if self.aborted:
            raise self.aborted
        super()._check_complete()
        if missing := self._declared.keys() - self._locals.keys():
            cure = "call `tx.join` for it, or leave it out of `sessions`"
            raise RuntimeError(f"the session `{min(missing)}` was named but never joined: {cure}")

    async def finish(self) -> None:
        for session in self._sessions.values():
            if session["database"] == "postgres":
                # Behind a pooler, an own commit would queue behind those who wait for its rows.
                session.pop("commit", None)
        await self._prepare(self._locals)
        kept = [name for name, session in self._sessions.items() if session.get("commit")]
        try:
            await (self._commit_with_own(kept) if kept else self._decide())
        except asyncio.CancelledError:
            # The request may not have left, and prepared branches keep their locks.
            job = self.link.io.spawn(self._decide_unattended())
            await self.link.io.shielded(self.link.io.ended(job, _LAST_WAIT))
            raise
        finally:
            await self.link.io.shielded(self._end_locals())

    async def _decide(self) -> None:
        self.result = self.result or await self._commit()

    async def _decide_unattended(self) -> None:
        with contextlib.suppress(HandfastError, Unknown):
            await self._decide()

    def _commit_body(self) -> dict[str, Any]:
        body: dict[str, Any] = {"owner": self._owner}
        if self._calls and self._calls.reported:
            body["joined"] = sorted(self._calls.reported)
        return body

    async def _commit_with_own(self, kept: list[str]) -> None:
        """The `kept` sessions commit on their connections, but only after a 200 to this request."""
        body = {**self._commit_body(), "own_commits": kept}
        node_wait_seconds = vote_time(self._fields)
        sent = time.monotonic()
        try:
            call = await self._command(
                "commit", body, node_wait_seconds=node_wait_seconds, patience=0, once=True
            )
        except BaseException:
            await self.link.io.shielded(self._let_go(kept))
            raise
        seen = None
        with contextlib.suppress(HandfastError, Unknown):
            seen = seen_in(self.link, self.gid, call)
        is_ok = isinstance(call.last, ReceivedResponse) and call.last.status == 200
        if is_ok and seen and seen["outcome"] == "committed":
            self.outcome, self.result = "committed", Committed(seen)
            has_committed_all = await self.link.io.shielded(self._commit_kept(kept, seen))
            has_others = self._has_branch_to_apply or len(kept) < len(self._sessions)
            if has_others or "joined" in body or not has_committed_all:
                await self._wait_until_applied()
            return
        # While MariaDB has the connection, nobody else can finish its branch.
        await self.link.io.shielded(self._let_go(kept))
        patience = self.link.timeout - max(0.0, time.monotonic() - sent - node_wait_seconds)
        is_aborted = seen is not None and seen["outcome"] == "aborted"
        ask_again = patience > 0 and not is_aborted
        self.result = await (self._commit(patience) if ask_again else self._result_of(call))

    async def _commit_kept(self, kept: list[str], seen: wire.Transaction) -> bool:
        """Notes in `seen` what has committed, and returns whether all have."""
        left = set(kept)

        async def commit(name: str) -> None:
            try:
                await self._locals[name].commit_prepared()
                left.remove(name)
            except Exception:
                log.debug("`%s` of `%s` is left to the node", name, self.gid, exc_info=True)

        try:
            await self.link.io.together([commit(name) for name in kept])
        finally:
            await self._let_go(left)
        views = seen.get("branches", [])
        for view in views:
            if view["name"] in kept and view["name"] not in left:
                view["state"] = "finished"
        if seen["state"] == "committing" and all(one["state"] in _APPLIED for one in views):
            seen["state"] = "committed"
        return not left

    async def _let_go(self, names: Iterable[str]) -> None:
        for name in names:
            await release(self._locals[name])

    async def _wait_until_applied(self) -> None:
        """The transaction has committed, whatever becomes of this request."""
        if self._fields.get("ack") == "decided":
            return
        body = {**self._commit_body(), "ack": "applied"}
        call = await self._command("commit", body, node_wait_seconds=_APPLY_WAIT, patience=0)
        with contextlib.suppress(HandfastError, Unknown):
            if (seen := seen_in(self.link, self.gid, call))["outcome"] == "committed":
                self.result = Committed(seen)

    async def _commit(self, patience: float | None = None) -> Committed:
        body = self._commit_body()
        node_wait_seconds = 0 if "ask" in self._fields else vote_time(self._fields)
        if self._has_database_branch or "joined" in body:
            # The caller's next read expects its writes.
            body["ack"] = "applied"
            node_wait_seconds += _APPLY_WAIT
        call = await self._command(
            "commit", body, node_wait_seconds=node_wait_seconds, patience=patience
        )
        return await self._result_of(call)

    async def _result_of(self, call: Call) -> Committed:
        try:
            seen = seen_in(self.link, self.gid, call)
        except HandfastError as error:
            # The command had no effect, but the transaction has not ended either.
            raise unknown(self.link, self.gid, str(error)) from error
        result = await self._outcome(seen)
        self.outcome = "committed"
        return result

    async def _abort(self, error: BaseException, what: str | None) -> None:
        if self.outcome != "unknown" or (seen := await self._send_abort(error, what)) is None:
            return
        is_interrupt = not isinstance(error, Exception)
        self.outcome = seen["outcome"]
        if self.outcome == "committed" and not is_interrupt:
            raise unknown(self.link, self.gid, "somebody else has committed it", seen) from error
        was_unknown = isinstance(error, Unknown) and error.gid == self.gid
        if self.outcome == "aborted" and not is_interrupt:
            aborted = self.aborted = Aborted(seen)
            # The node may have aborted first, for a reason that is not retryable.
            aborted.retryable |= is_conflict(error)
            # After a deadlock or the deadline, a driver knows only that its connection is gone.
            was_cut_off = aborted.code != "caller_abort" and is_of_a_database(error)
            if what or was_unknown or was_cut_off:
                raise aborted from error


def _ready(seen: wire.Transaction, name: str) -> wire.BranchView | None:
    """The branch, once it is as far as it gets before `:commit`."""
    views = {view["name"]: view for view in seen.get("branches", [])}
    view = views.get(name)
    if view is None or view["state"] in ("done", "resolved", "skipped") or "refusal" in view:
        return view
    # A step behind a branch that prepares has its turn after `:commit`.
    before, todo = set[str](), [name]
    while todo:
        earlier = set(views[todo.pop()].get("after", [])) & views.keys()
        todo += earlier - before
        before |= earlier
    is_late = any(views[other].get("kind", "prepare") == "prepare" for other in before)
    return view if view.get("kind") != "step" or is_late else None
