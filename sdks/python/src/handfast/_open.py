"""An open transaction, from the start of a block to its outcome."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import uuid
from collections import deque
from collections.abc import Iterator
from typing import Any, cast

from . import wire
from ._additions import Addition
from ._driver_errors import is_conflict, is_of_a_database
from ._io import Answer, Backoff
from ._link import Link, present
from ._local import Local, abandon, local_of, roll_back
from ._places import Strings
from .branches import exact, refuse_rounded
from .errors import Aborted, AlreadyCommitted, HandfastError, Unknown
from .outcome import (
    Committed,
    begin,
    gid_or_new,
    lock_time,
    output_of,
    path_of,
    seen_in,
    step_time,
    trace,
    unknown,
    vote_time,
    wait,
)

log = logging.getLogger("handfast")

# As in SQLAlchemy's own commit.
_FLUSHES_MAX = 100
# How long a task that is cancelled during the commit still waits for the outcome, in seconds.
_LAST_WAIT = 1.0


class Open:
    """One run of a block. Only this run sends `:commit`, and only at its end."""

    def __init__(self, link: Link, gid: str | None, traceparent: str | None, **fields: Any) -> None:
        self.link = link
        self.gid, self._is_made = gid_or_new(link, gid), gid is None
        self.outcome: wire.Outcome = "unknown"
        self.result: Committed | None = None
        self._traceparent = traceparent
        self._strings = Strings(link.literal_strings)
        self._fields = self._strings.request(present(**fields))
        self._was_entered = self._is_open = False
        self._aborted: Aborted | None = None
        # Branches that the node may or may not have: committing would do an unknown amount.
        self._doubtful: set[str] = set()
        self._locals: dict[str, Local] = {}
        # Additions that wait for their savepoints, since the node cannot take one back.
        self._held: deque[Addition] = deque()
        self._steps: list[Addition] = []
        self._failure: BaseException | None = None
        self.unawaited = 0

    @property
    def _path(self) -> str:
        return path_of(self.gid)

    async def enter(self) -> None:
        if self._was_entered:
            raise RuntimeError("this block has run already: ask the client for a new one")
        self._was_entered = True
        refuse_rounded(self._fields.get("input"), "input")
        # The owner tells a repeat of this request from another run under the same gid.
        body = {**self._fields, "gid": self.gid, "open": True, "owner": uuid.uuid4().hex}
        headers, own = trace(self._traceparent), lock_time(self._fields)
        path = "/v1/transactions"
        try:
            opening = begin(self.link, path, body, self._is_made, headers=headers, own=own)
            self.gid, call = await opening
        except asyncio.CancelledError as error:
            self.link.io.spawn(self._abort_unseen(body, own, error))
            raise
        problem = call.last.problem() if isinstance(call.last, Answer) else None
        if problem and problem["code"] == "other_content":
            self._note((await self._outcome()).transaction)
        self._note(seen_in(self.link, self.gid, call))
        self._is_open = True

    async def _abort_unseen(self, body: dict[str, Any], own: float, error: BaseException) -> None:
        """Frees the locks of a transaction that a cancelled request has opened."""
        with contextlib.suppress(HandfastError, Unknown):
            await self.link.json("GET", self._path, patience=0)
            # This fails if the gid belongs to another run.
            await self.link.json("POST", "/v1/transactions", body, own=own, patience=0)
            await self._abort(error, None)

    async def _outcome(self, seen: wire.Transaction | None = None) -> Committed:
        try:
            return await wait(self.link, self.gid, self.link.timeout, seen)
        except Aborted:
            self.outcome = "aborted"
            raise
        except HandfastError as error:
            raise unknown(self.link, self.gid, str(error), seen) from error

    def _note(self, seen: wire.Transaction) -> None:
        """Raises if the transaction was decided without this run."""
        self.outcome = seen["outcome"]
        if self.outcome == "committed":
            self.result = Committed(seen)
            raise AlreadyCommitted(seen)
        if self.outcome == "aborted":
            self._aborted = Aborted(seen)
            raise self._aborted

    def _require_open(self) -> None:
        if not self._is_open:
            raise RuntimeError("the transaction is not open: add branches inside its `with` block")

    def fail(self, error: BaseException) -> None:
        """An addition has failed. Catching the error must not commit the rest without it."""
        if self._is_open and self._failure is None:
            self._failure = error

    @contextlib.contextmanager
    def _adding(self) -> Iterator[None]:
        try:
            yield
        except (Unknown, Aborted, AlreadyCommitted):
            # These are noted already, and a repeat can settle what is unknown.
            raise
        except Exception as error:
            self.fail(error)
            raise

    async def add(self, branch: wire.Branch) -> Any:
        self._require_open()
        with self._adding():
            addition = Addition(
                branch["name"],
                branch.get("kind"),
                self.link.encoded(exact(self._strings.branch(branch))),
                step_time(branch),
                [one for local in self._locals.values() for one in local.watch.savepoints],
            )
            while self._held and not self._held[0].is_in_savepoint:
                await self._send_held()
            if addition.kind == "step":
                self._check_additions()
                self._steps.append(addition)
            elif addition.kind != "wait" and (self._held or addition.is_in_savepoint):
                self._held.append(addition)
                return None
            return await self._send(addition)

    async def _send_held(self) -> None:
        addition = self._held.popleft()
        if addition.is_wanted():
            await self._send(addition)

    def _check_additions(self) -> None:
        if self._failure:
            why = "an earlier addition has failed, so the transaction aborts"
            raise RuntimeError(why) from self._failure
        for step in self._steps:
            step.is_wanted()

    async def _send(self, addition: Addition) -> Any:
        link, name, own, body = self.link, addition.name, addition.seconds, addition.body
        backoff = Backoff(0.02, 1, own + link.timeout)
        was_doubtful = name in self._doubtful
        self._doubtful.add(name)
        call = await link.call("POST", f"{self._path}/branches", body, own=own)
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
                    backoff.extend(own + link.timeout - backoff.left())
            self._note(seen)
        self._doubtful.discard(name)
        return output_of(view)

    async def join(self, name: str, resource: str, db: Any, is_async: bool) -> None:
        self._require_open()
        try:
            await self._join(name, resource, db, is_async)
        except BaseException as error:
            self.fail(error)
            raise

    async def _join(self, name: str, resource: str, db: Any, is_async: bool) -> None:
        if name in self._locals:
            raise ValueError(f"`{name}` has joined already: give each session its own `name`")
        local = local_of(db, is_async)
        await local.check()
        session = await self._session({"name": name, "resource": resource, "kind": "session"})
        if local.database != session["database"]:
            cure = f"join a connection to `{resource}`, which is {session['database']}"
            raise ValueError(f"the connection of `{name}` is {local.database}: {cure}")
        try:
            await local.begin(session)
        except BaseException:
            await self.link.io.shielded(roll_back(local))
            raise
        self._locals[name] = local

    async def _session(self, branch: wire.SessionBranch) -> wire.Session:
        link, backoff = self.link, Backoff(0.02, 1, self.link.timeout)
        # Under `serializable`, the node first waits for the database's lock.
        own = vote_time(self._fields) if "isolation" in self._fields else 0
        while True:
            call = await link.call("POST", f"{self._path}/branches", branch, own=own)
            if isinstance(call.last, Answer) and call.last.status == 200:
                answer = link.parsed(call)
                if "begin" in answer:
                    return cast(wire.Session, answer)
            self._note(seen_in(link, self.gid, call))
            if not await backoff.wait(link.io):
                raise unknown(link, self.gid, f"the node gave no statements for `{branch['name']}`")

    async def exit(self, error: BaseException | None) -> None:
        """Returns if the transaction has committed, or if `error` is to be raised."""
        if error is not None:
            return await self._give_up(error)
        try:
            await self._complete()
        except BaseException as failure:
            is_addition = failure is self._failure and isinstance(failure, Exception)
            await self._give_up(failure, "an addition has failed" if is_addition else None)
            raise
        self._is_open = False
        await self.finish()

    async def _complete(self) -> None:
        """Sends all work that is held back. Raises unless the transaction has all of its work."""
        self._check_complete()
        # A listener of one session can give work to another, and can add deliveries.
        for _ in range(_FLUSHES_MAX):
            if not any([await local.flush() for local in list(self._locals.values())]):
                break
        else:
            raise RuntimeError(f"a listener still adds work after {_FLUSHES_MAX} flushes")
        with self._adding():
            while self._held:
                await self._send_held()
            self._check_complete()

    def _check_complete(self) -> None:
        if self._aborted:
            raise self._aborted
        if isinstance(self._failure, Exception):
            raise self._failure
        with self._adding():
            self._check_additions()
        if self._doubtful:
            why = f"it is not known whether `{min(self._doubtful)}` was added"
            raise unknown(self.link, self.gid, why)
        if self.unawaited:
            raise RuntimeError("an addition was not awaited: `await` each one inside the block")

    async def finish(self) -> None:
        for name, local in self._locals.items():
            try:
                await local.prepare()
            except BaseException as error:
                await self._give_up(error, f"`{name}` could not prepare")
                raise
        try:
            await self._decide()
        except asyncio.CancelledError:
            # The request may not have left, and prepared branches keep their locks.
            job = self.link.io.spawn(self._decide_unattended())
            await self.link.io.shielded(self.link.io.ended(job, _LAST_WAIT))
            raise
        finally:
            await self.link.io.shielded(self._end_locals())

    async def _decide(self) -> None:
        self.result = self.result or await self._commit()
        await self._await_sessions(self.result.transaction)

    async def _decide_unattended(self) -> None:
        with contextlib.suppress(HandfastError, Unknown):
            await self._decide()

    async def _end_locals(self) -> None:
        outcome = self.outcome
        for local in self._locals.values():
            if outcome == "committed":
                await settle(local)
            elif outcome == "aborted":
                await roll_back(local)
            else:
                await abandon(local, self._has_committed)

    async def _has_committed(self) -> bool:
        with contextlib.suppress(Aborted):
            await self._outcome()
            return True
        return False

    async def _commit(self) -> Committed:
        own = 0 if "ask" in self._fields else vote_time(self._fields)
        call = await self.link.call("POST", f"{self._path}:commit", {}, own=own)
        try:
            seen = seen_in(self.link, self.gid, call)
        except HandfastError as error:
            # The command had no effect, but the transaction has not ended either.
            raise unknown(self.link, self.gid, str(error)) from error
        result = await self._outcome(seen)
        self.outcome = "committed"
        return result

    async def _await_sessions(self, seen: wire.Transaction) -> None:
        """Databases commit a moment after the decision, and the caller's next read expects it."""
        backoff = Backoff(0.002, 0.2, self.link.timeout)
        while self._locals and seen["state"] == "committing":
            states = {view["name"]: view["state"] for view in seen.get("branches", [])}
            if all(states.get(name) in ("finished", "resolved", "stuck") for name in self._locals):
                return
            if not await backoff.wait(self.link.io):
                return
            try:
                seen = await self.link.json("GET", self._path, patience=0)
            except HandfastError:
                return

    async def _give_up(self, error: BaseException, what: str | None = None) -> None:
        """Rolls back and aborts. Raises only what says more than `error` does."""
        self._is_open = False
        await self.link.io.shielded(self._abort(error, what))

    async def _abort(self, error: BaseException, what: str | None) -> None:
        for local in self._locals.values():
            await roll_back(local)
        if self.outcome != "unknown":
            return
        # Only the type: the text of an error may hold secrets.
        reason = f"{what or 'the block failed'}: {type(error).__name__}"
        is_interrupt = not isinstance(error, Exception)
        body, patience = {"reason": reason}, 0 if is_interrupt else None
        call = await self.link.call("POST", f"{self._path}:abort", body, patience=patience)
        try:
            seen = seen_in(self.link, self.gid, call)
        except (HandfastError, Unknown) as failure:
            log.warning("`%s` is left to abort at its deadline: %s", self.gid, failure)
            return
        self.outcome = seen["outcome"]
        if self.outcome == "committed" and not is_interrupt:
            raise unknown(self.link, self.gid, "somebody else has committed it", seen) from error
        was_unknown = isinstance(error, Unknown) and error.gid == self.gid
        if self.outcome == "aborted" and not is_interrupt:
            aborted = Aborted(seen)
            # The node knows only that the caller gave up.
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


async def settle(local: Local) -> None:
    """What fails after the commit must not look like a failed transaction."""
    try:
        await local.settle()
    except Exception:
        log.exception("the transaction has committed, but what follows its commit has failed")
