"""A block that begins under a leased gid if the node says so, as session-protocol.md has it."""

from __future__ import annotations

import asyncio
import contextlib
import enum
import hashlib
import re
from concurrent.futures import Future
from typing import Any, Literal, cast

from .. import wire
from .._db.driver_errors import (
    is_conflict,
    is_mysql_disconnect,
    is_of_a_database,
    is_refusal,
    may_leave_mysql_timeouts,
)
from .._fields.durations import parsed_ms
from .._io import AsyncIo, ReceivedResponse, block
from .._link.node_calls import Call, Link, present
from .._link.session_leases import DEADLINES_MS, LeasedGid, Leases
from .._local.interface import Local
from .._local.libraries import local_of
from ..errors import Aborted, HandfastError, Unknown
from ..outcome import Committed, seen_in
from .open_transaction import Open
from .service_calls import Calls

_OPTIONS = frozenset(["deadline", "deadline_ms", "ack"])
_DEFAULT_DEADLINE_MS = 60_000
_SESSIONS_MAX = 10
# The node judges any other name, before the work and not after it.
_PLAIN_NAME = re.compile(r"[A-Za-z0-9._-]{1,64}")


class _State(enum.Enum):
    """What the node knows of a block. In each state, the block has ended once it has an outcome."""

    LEASED = enum.auto()
    """The node has not heard of it."""
    OPENING = enum.auto()
    """`:open` is due or may have arrived, so no further session begins under the lease."""
    OPEN = enum.auto()
    """The node has it. A block without a lease has no other state."""
    DECIDING = enum.auto()
    """The first session may have committed, so the second must not be rolled back."""


class Leasable(Open):
    """No begin waits for another, or for `:open`.

    A session gets its index before it begins, and the first `:open` fixes the list. So the node may
    hear of a session that then fails to begin, and gives it new statements as for a declared one.
    """

    def __init__(self, leases: Leases, link: Link, *arguments: Any, **fields: Any) -> None:
        super().__init__(link, *arguments, **fields)
        self._leases = leases
        self._state = _State.OPEN
        self._leased: LeasedGid | None = None
        self._leased_sessions: list[wire.SessionBranch] = []
        # The sessions whose leased `begin` has failed, and that may send the node's instead.
        self._names_to_begin_again: set[str] = set()
        self._opening: Future[None] | None = None

    async def enter(self) -> None:
        deadline_ms = _deadline_ms(self._fields)
        if not (deadline_ms and self._is_plain_block()):
            return await super().enter()
        self._begin()
        leases = self._leases.here()
        leased = await leases.next(deadline_ms)
        if not (leased or leases.is_refused):
            call = await self._send_begin({**self._trace(), "handfast-lease": "accept"})
            if not ((problem := call.problem()) and problem["code"] == "take_lease"):
                return await self._note_begin(call)
            leases.uses_leases = True
            leased = await leases.next(deadline_ms)
        self._leased = leased
        # Another task may have read the gid meanwhile.
        if not leased or self.is_gid_known or self._lacks_declared(leased):
            return await self._note_begin(await self._send_begin(self._trace()))
        self._gid = f"{leased.lease.gid_prefix}{leased.number}"
        self._state = _State.LEASED
        self.is_open = True

    def _lacks_declared(self, leased: LeasedGid) -> bool:
        return any(name not in leased.lease.templates for name in self._declared.values())

    def _is_plain_block(self) -> bool:
        fields, declared = self._fields, self._declared
        return (
            self._is_made
            and not self.is_gid_known
            and _OPTIONS.issuperset(fields)
            and fields.get("ack") in (None, "applied", "decided")
            and len(declared) <= _SESSIONS_MAX
            and all(map(_is_plain, [*declared, *declared.values()]))
        )

    def _commit_path(self) -> Literal["open", "leased", "database"]:
        """The row in the table of session-leases.md."""
        if self._leased is None or self._state in (_State.OPENING, _State.OPEN):
            return "open"
        templates = [self._leased.lease.templates[one["resource"]] for one in self._leased_sessions]
        return "database" if 1 <= len(templates) <= 2 and templates[0].may_decide else "leased"

    def _drop_lease(self) -> None:
        """The next block asks for a new one."""
        if self._leased:
            self._leases.here().drop(self._leased.lease)

    def _values(self, leased: LeasedGid, index: int) -> dict[str, object]:
        first = leased.lease.templates[self._leased_sessions[0]["resource"]].letter
        number, deadline = leased.number, leased.deadline
        return {"number": number, "deadline": deadline, "first": first, "index": index}

    async def _new_session(
        self, branch: wire.SessionBranch, node_wait_seconds: float
    ) -> wire.Session:
        leased = self._leased
        if leased and (template := leased.lease.templates.get(branch["resource"])):
            with self._lock:
                index = len(self._leased_sessions)
                fits = index < _SESSIONS_MAX and _is_plain(branch["name"])
                if self._state is _State.LEASED and fits:
                    self._leased_sessions.append(branch)
                    return template.session(self._values(leased, index))
        return await super()._new_session(branch, node_wait_seconds)

    async def _begin_branch(self, name: str, resource: str, local: Local) -> Local:
        try:
            await super()._begin_branch(name, resource, local)
        except Exception:
            if not (name in self._names_to_begin_again and self.is_open):
                raise
            local = await self._begin_again(name, resource, local.db)
            # Only this success shows that the lease is at fault, and not the application's pool.
            self._drop_lease()
        if self._leased and resource in self._leased.lease.unavailable:
            self._drop_lease()
        return local

    async def _begin_session(self, name: str, local: Local, session: wire.Session) -> None:
        try:
            await local.begin(session)
        except Exception as error:
            is_leased = any(one["name"] == name for one in self._leased_sessions)
            if is_leased and is_of_a_database(error) and name not in self._names_to_begin_again:
                if not local.has_lost_settings(error) and (
                    not session["close"] or await _recover_connection(local, error)
                ):
                    self._names_to_begin_again.add(name)
                else:
                    self._drop_lease()
            raise

    async def _begin_again(self, name: str, resource: str, db: Any) -> Local:
        """The lease's statements fail after a restart of the database, and the node's do not."""
        with self._lock:
            if self._state is _State.LEASED:
                if self._leased_sessions[-1]["name"] == name:
                    self._leased_sessions.pop()
                self._state = _State.OPENING
        if is_async := isinstance(self.link.io, AsyncIo):
            self._seal_until_joined(name, db)
        return await super()._begin_branch(name, resource, local_of(db, is_async))

    async def _post(self, branch: Any, node_wait_seconds: float = 0) -> Call:
        await self._open()
        return await super()._post(branch, node_wait_seconds)

    def _require_calls(self) -> Calls:
        if self._state is not _State.OPEN:
            if isinstance(self.link.io, AsyncIo):
                self._open_in_thread()
            else:
                block(self._open())
        return super()._require_calls()

    def _open_in_thread(self) -> None:
        """Headers are made without `await`, and their call may block the loop.

        The node keeps a called service waiting whose request overtakes `:open`.
        """

        async def open_unattended() -> None:
            # The end of the block repeats it.
            with contextlib.suppress(Exception):
                await self._send_open(link, headers, may_fail_fast=False)

        link, headers = self._leases.here().link_for_threads, self._trace()
        secret = hashlib.sha256(f"{self.gid}/{self._owner}".encode()).hexdigest()[:32]
        with self._lock:
            if self._calls is None:
                self._calls = Calls(f"{self.gid}/{secret}", "call")
                self._state = _State.OPENING
                self._opening = cast("Future[None]", link.io.spawn(open_unattended()))

    async def _open(self, *, may_fail_fast: bool = True) -> None:
        if self._opening and not self._opening.done():
            await asyncio.wrap_future(self._opening)
        if self._state is not _State.OPEN:
            await self._send_open(self.link, self._trace(), may_fail_fast=may_fail_fast)

    async def _send_open(self, link: Link, headers: dict[str, str], *, may_fail_fast: bool) -> None:
        """Tasks that come together send the same request, which is safe to repeat."""
        with self._lock:
            if (leased := self._leased) is None or self._state is _State.OPEN:
                return
            self._state = _State.OPENING
        body: wire.OpenLeased = {"owner": self._owner, "leased": self._work(leased)}
        options: dict[str, Any] = {"headers": headers, "lean": True, "may_fail_fast": may_fail_fast}
        call = await link.call("POST", f"{self._path}:open", body, **options)
        self._judge_lease(call)
        seen = seen_in(link, self.gid, call)
        # Errors keep the transaction, and must not show its ticket.
        ticket = seen.pop("join", None)
        seen.pop("sessions", None)
        with self._lock:
            if ticket and self._calls is None:
                self._calls = Calls(ticket, "call")
            self._state = _State.OPEN
        # A late response must not take an outcome back.
        if seen["outcome"] != "unknown":
            self._note(seen)

    def _work(self, leased: LeasedGid) -> wire.LeasedWork:
        secret, sessions = leased.lease.secret, self._leased_sessions
        work: wire.LeasedWork = {
            "secret": secret,
            "deadline": leased.deadline,
            "sessions": sessions,
        }
        return {**work, "is_decide_sent": True} if self._state is _State.DECIDING else work

    def _judge_lease(self, call: Call) -> None:
        """The lease may have ended at the node, and would then fail the next blocks too."""
        is_success = isinstance(call.last, ReceivedResponse) and call.last.status < 300
        if call.may_have_acted or not (is_success or "transaction" in (call.problem() or {})):
            self._drop_lease()

    async def _command(self, action: str, body: dict[str, Any], **options: Any) -> Call:
        if (leased := self._leased) is None:
            return await super()._command(action, body, **options)
        # No request has told the node the block's trace and options.
        options |= {"lean": True, "headers": self._trace()}
        if action == "commit" and "own_commits" not in body:
            body = {**present(ack=self._fields.get("ack")), **body}
        # After an `:open` without a response, an abort finds the transaction in either state.
        if self._commit_path() == "open":
            return await super()._command(action, body, **options)
        body = {name: value for name, value in body.items() if name != "owner"}
        if self.outcome == "unknown":
            body["leased"] = self._work(leased)
        call = await super()._command(action, body, **options)
        self._judge_lease(call)
        return call

    async def _complete(self) -> None:
        await super()._complete()
        if self._state is _State.OPENING:
            # It is part of the commit now.
            await self._open(may_fail_fast=False)
            self._check_complete()

    async def finish(self) -> None:
        leased, sessions = self._leased, self._leased_sessions
        if not (leased and self._commit_path() == "database"):
            return await super().finish()
        first, *others = (leased.lease.templates[one["resource"]] for one in sessions)
        if others:
            await self._prepare([sessions[1]["name"]])
        values = self._values(leased, 0)
        values["second"] = others[0].letter if others else ""
        await self.link.io.shielded(self._let_database_decide(leased, first.decide(values)))

    async def _let_database_decide(self, leased: LeasedGid, statements: list[str]) -> None:
        first, *others = self._leased_sessions
        has_decided = False
        self._state = _State.DECIDING
        try:
            await self._locals[first["name"]].decide(statements)
            has_decided = True
            for other in others:
                await self._locals[other["name"]].commit_prepared()
        except BaseException as error:
            if not has_decided and isinstance(error, Exception) and is_refusal(error):
                self._state = _State.LEASED
                await self._give_up(error, f"`{first['name']}` could not commit")
                raise
            try:
                await self._ask_for_decision(error)
            finally:
                await self._end_locals()
            return
        self.outcome, self.result = "committed", Committed(self._committed_view())
        lease, reports = leased.lease, self._leases.here().reports
        reports.add(lease.gid_prefix, lease.secret, first["resource"], leased.number)
        await self._end_locals()

    async def _ask_for_decision(self, error: BaseException) -> None:
        """Only the database knows whether it has committed. Returns if it has."""
        self._drop_lease()
        await self._let_go(self._locals)
        if not isinstance(error, Exception):
            # One request frees the rows of the second session.
            with contextlib.suppress(HandfastError, Unknown):
                call = await self._command("commit", {"ack": "applied"}, patience=0)
                self.outcome = seen_in(self.link, self.gid, call)["outcome"]
            raise error
        try:
            self.result = await self._commit()
        except Aborted as aborted:
            aborted.retryable |= is_conflict(error)
            self.aborted = aborted
            raise aborted from error
        except Unknown as unsure:
            raise unsure from error

    def _committed_view(self) -> wire.Transaction:
        branches: list[wire.BranchView] = [
            {
                "id": self._sessions[one["name"]]["id"],
                "name": one["name"],
                "resource": one["resource"],
                "state": "finished",
                "session": True,
            }
            for one in self._leased_sessions
        ]
        return {"gid": self.gid, "outcome": "committed", "state": "committed", "branches": branches}


async def _recover_connection(local: Local, error: Exception) -> bool:
    """Whether the connection is as it was before its failed `begin`, or else a pool's dead one.

    Any other is closed, and the library's next one would lack the settings of the application.
    """
    if is_mysql_disconnect(error):
        return True
    if may_leave_mysql_timeouts(error):
        return False
    try:
        await local.undo_begin()
    except Exception as failure:
        return is_mysql_disconnect(failure) and not local.has_lost_settings(failure)
    return True


def _is_plain(name: object) -> bool:
    return isinstance(name, str) and bool(_PLAIN_NAME.fullmatch(name))


def _deadline_ms(fields: dict[str, Any]) -> int | None:
    """`None` if no lease has such a deadline."""
    ms = fields.get("deadline_ms", _DEFAULT_DEADLINE_MS)
    if (text := fields.get("deadline")) is not None:
        is_readable = isinstance(text, str) and "deadline_ms" not in fields
        ms = round(parsed_ms(text.strip()) or 0) if is_readable else None
    return ms if isinstance(ms, int) and ms in DEADLINES_MS else None
