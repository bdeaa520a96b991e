"""The work of a block, whether it has opened the transaction or was called into it."""

from __future__ import annotations

import contextlib
import logging
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any, cast

from .. import wire
from .._db.driver_errors import explain_failed_begin, is_conflict
from .._fields.templates import Strings
from .._io import Backoff, Flow, ReceivedResponse
from .._link.node_calls import Call, Link
from .._local.enclosing import note_entered, outside_transaction
from .._local.interface import Local, abandon, roll_back
from .._local.libraries import local_of
from .._local.other_connections import watch_other_connections
from .._local.seals import Seal, unseal
from .._local.watch import Misuse, Savepoint, caller
from ..branches import exact
from ..errors import Aborted, AlreadyCommitted, HandfastError, Unknown
from ..outcome import Committed, gid_or_new, path_of, seen_in, step_time, unknown, wait
from .added_branch import Addition, can_be_held
from .join_headers import JOIN, JOIN_METHOD
from .service_calls import CallNotJoined, Calls

log = logging.getLogger("handfast")

# As in SQLAlchemy's own commit.
_FLUSHES_MAX = 100
_NOT_JOINED = "this session has failed to join, so it takes no work until the block ends"
_UNJOINED_WRITE = (
    "this session or connection has not joined the block, so its write would stay if the block "
    "rolls back: pass it to `tx.join` first, and with asyncio `await` that. Put a write that is no "
    "part of the transaction inside `with handfast.outside_transaction()`"
)
_NOT_AWAITED = "was not awaited, or is still running: wait for each one inside the block"


class UnjoinedWrite(Misuse):
    """The block ends with it, also if the application has caught it."""


class Work:
    """One run of a block: its sessions, its other branches, and its calls to other services."""

    is_block = True

    def __init__(self, link: Link, gid: str | None) -> None:
        self.link = link
        self._gid = gid
        self.outcome: wire.Outcome = "unknown"
        self._strings = Strings(link.literal_strings)
        self._was_entered = self.is_open = False
        self._may_adopt = True
        # Branches that the node may or may not have: committing would do an unknown amount.
        self._doubtful: set[str] = set()
        self._locals: dict[str, Local] = {}
        self._sessions: dict[str, wire.Session] = {}
        # Those that have failed to join. They are held, so that nothing is written through them.
        self._blocked: list[Local] = []
        # Additions that wait for their savepoints, since the node cannot take one back.
        self._held: deque[Addition] = deque()
        # Steps and calls, which run at once, so that no savepoint can take them back.
        self._irrevocable: list[Addition] = []
        self._calls: Calls | None = None
        self._failure: BaseException | None = None
        self._joining_names: set[str] = set()
        # The joins and additions that were asked for and have not ended, with words for each.
        self._unfinished: dict[object, str] = {}
        self._join_seals: list[Seal] = []
        # Threads of the application share `_held` and `_joining_names`.
        self._lock = threading.Lock()
        self.before_join: Callable[[Any], None] = lambda _: None
        """Gets each session or connection before it joins, and may refuse it."""

    @property
    def gid(self) -> str:
        """Made when it is first needed, because most blocks get one from a lease."""
        if self._gid is None:
            with self._lock:
                self._gid = gid_or_new(self.link, self._gid)
        return self._gid

    @property
    def _path(self) -> str:
        return path_of(self.gid)

    def own_connections(self) -> list[Any]:
        locals = [*self._locals.values(), *self._blocked]
        return [one for local in locals for one in (local.driver, local.db)]

    def before_other_write(self, address: object) -> None:
        error = UnjoinedWrite(_UNJOINED_WRITE)
        self.fail(error)
        raise error

    async def _post(self, branch: Any, node_wait_seconds: float = 0) -> Call:
        """Asks the node to add a branch."""
        raise NotImplementedError

    async def _command(self, action: str, body: dict[str, Any], **options: Any) -> Call:
        """Sends `:commit` or `:abort`."""
        path = f"{self._path}:{action}"
        return await self.link.call("POST", path, body, may_fail_fast=False, **options)

    async def _send(self, addition: Addition) -> Any:
        """Adds a branch, and returns its output."""
        raise NotImplementedError

    def _note(self, seen: wire.Transaction) -> None:
        """Raises if the transaction was decided without this run."""
        raise NotImplementedError

    def _trace(self) -> dict[str, str]:
        raise NotImplementedError

    async def _abort(self, error: BaseException, what: str | None) -> None:
        """Runs after the rollback. Raises only what says more than `error` does."""
        raise NotImplementedError

    async def finish(self) -> None:
        """Ends a block whose work is complete."""
        raise NotImplementedError

    def _begin(self) -> None:
        if self._was_entered:
            raise RuntimeError("this block has run already: ask the client for a new one")
        self._was_entered = True
        watch_other_connections()
        note_entered(self)

    async def _outcome(self, seen: wire.Transaction | None = None) -> Committed:
        try:
            # The next try may be another caller's, and its commit is not that of this block.
            return await wait(self.link, self.gid, self.link.timeout, seen, follows_tries=False)
        except Aborted:
            self.outcome = "aborted"
            raise
        except HandfastError as error:
            raise unknown(self.link, self.gid, str(error), seen) from error

    async def _has_committed(self) -> bool:
        with contextlib.suppress(Aborted):
            await self._outcome()
            return True
        return False

    def _require_open(self) -> None:
        if not self.is_open:
            raise RuntimeError("the transaction is not open: add branches inside its `with` block")

    def fail(self, error: BaseException) -> None:
        """An addition has failed. Catching the error must not commit the rest without it."""
        if self.is_open and self._failure is None:
            self._failure = error

    @contextlib.contextmanager
    def _adding(self) -> Iterator[None]:
        try:
            yield
        except Unknown, Aborted, AlreadyCommitted:
            # These are noted already, and a repeat can settle what is unknown.
            raise
        except Exception as error:
            self.fail(error)
            raise

    @contextlib.contextmanager
    def _running(self, what: str) -> Iterator[None]:
        """Notes the work first, so that either it sees the end of the block, or the end sees it."""
        key = object()
        self._unfinished[key] = what
        try:
            self._require_open()
            yield
        finally:
            del self._unfinished[key]

    def _when_awaited(self, what: str, start: Callable[[], Flow[Any]]) -> Flow[Any]:
        """The block fails if the application forgets to await the result."""

        async def awaited() -> Any:
            del self._unfinished[start]
            return await start()

        self._require_open()
        self._unfinished[start] = what
        return awaited()

    async def add(self, branch: wire.Branch) -> Any:
        with self._running("an addition"), self._adding():
            addition = Addition(
                branch["name"],
                branch.get("kind"),
                self.link.encoded(exact(self._strings.branch(branch))),
                step_time(branch),
                self._savepoints(),
            )
            await self._send_held(is_end=False)
            if addition.kind == "step":
                self._check_additions()
                self._irrevocable.append(addition)
            elif can_be_held(branch) and (self._held or addition.is_in_savepoint):
                self._held.append(addition)
                return None
            return await self._send(addition)

    def add_when_awaited(self, branch: wire.Branch) -> Flow[Any]:
        """As `add`, but the block fails if the application forgets to await it."""
        return self._when_awaited("an addition", lambda: self.add(branch))

    async def _send_held(self, *, is_end: bool) -> None:
        while True:
            with self._lock:
                if not self._held or (self._held[0].is_in_savepoint and not is_end):
                    return
                addition = self._held.popleft()
            if addition.is_wanted():
                await self._send(addition)

    def _check_additions(self) -> None:
        if self._failure:
            why = "an earlier addition has failed, so the transaction aborts"
            raise RuntimeError(why) from self._failure
        for addition in self._irrevocable:
            addition.is_wanted()

    def headers(self, method: str | None = None) -> dict[str, str]:
        with self._running("`tx.headers`"), self._adding():
            self._check_additions()
            method = method.upper() if method else None
            name, value = self._require_calls().next(method)
            self._irrevocable.append(Addition(name, "call", None, 0, self._savepoints()))
            return {JOIN: value, **({JOIN_METHOD: method} if method else {}), **self._trace()}

    def joined(self, response: object) -> None:
        with self._running("`tx.joined`"), self._adding():
            if call := self._require_calls().note(response):
                # The headers may be older than the savepoint in which the call was made.
                own = [one for one in self._savepoints() if one.opener is caller()]
                self._irrevocable.append(Addition(call, "call", None, 0, own))

    def _require_calls(self) -> Calls:
        if self._calls is None:
            raise RuntimeError("no service can join a transaction with `ask` or `joinable=False`")
        return self._calls

    def _savepoints(self) -> list[Savepoint]:
        return [one for local in [*self._locals.values()] for one in local.watch.savepoints]

    async def join(self, name: str, resource: str, db: Any, is_async: bool) -> None:
        with self._running(f"`tx.join` of `{name}`"):
            try:
                # A branch's first statements are sent before its connection counts as joined.
                with outside_transaction():
                    await self._join(name, resource, db, is_async)
            except BaseException as error:
                self.fail(error)
                raise

    def join_when_awaited(self, name: str, resource: str, db: Any) -> Flow[Any]:
        """As `join`, and returns `db`. A write before it has ended would commit by itself."""

        async def join() -> Any:
            await self.join(name, resource, target, is_async=True)
            return db

        self._require_open()
        target = db
        # `join` raises this when it is awaited.
        with contextlib.suppress(Exception):
            # A scoped session would be another one in the task that awaits.
            target = local_of(db, is_async=True).db
            self._seal_until_joined(name, target)
        return self._when_awaited(f"`tx.join` of `{name}`", join)

    def _seal_until_joined(self, name: str, db: Any) -> None:
        def refuse_early_write() -> None:
            cure = "`await` it before the first write"
            error = RuntimeError(f"`tx.join` of `{name}` has not ended: {cure}")
            self.fail(error)
            raise error

        self._join_seals.append(Seal(db, refuse_early_write))

    async def _join(self, name: str, resource: str, db: Any, is_async: bool) -> None:
        local = local_of(db, is_async)
        try:
            with self._lock:
                if name in self._joining_names:
                    cure = "give each session its own `name`"
                    raise ValueError(f"`{name}` has joined already: {cure}")
                self._joining_names.add(name)
            self.before_join(local.db)
            local = await self._begin_branch(name, resource, local)
        except Exception:
            # After the end of the block, nobody would free it again.
            if self.is_open:
                await self._block(local_of(db, is_async))
            raise
        self._locals[name] = local

    async def _begin_branch(self, name: str, resource: str, local: Local) -> Local:
        """Returns the adapter that has begun."""
        await local.check(may_adopt=self._may_adopt)
        session = await self._session({"name": name, "resource": resource, "kind": "session"})
        if local.database != session["database"]:
            cure = f"join a connection to `{resource}`, which is {session['database']}"
            raise ValueError(f"the connection of `{name}` is {local.database}: {cure}")
        self._require_open()
        unseal(local.db)
        try:
            await self._begin_session(name, local, session)
            self._require_open()
        except BaseException as error:
            explain_failed_begin(error, resource)
            await self.link.io.shielded(roll_back(local))
            raise
        self._sessions[name] = session
        return local

    async def _begin_session(self, name: str, local: Local, session: wire.Session) -> None:
        await local.begin(session)

    async def _block(self, local: Local) -> None:
        """Code that catches the error of a join must not commit by itself instead."""
        with contextlib.suppress(Exception):
            await local.check(may_adopt=self._may_adopt)
            self._blocked.append(local)
            unseal(local.db)
            await local.begin(None)
        local.watch.refuse(_NOT_JOINED)

    async def _session(
        self, branch: wire.SessionBranch, node_wait_seconds: float = 0
    ) -> wire.Session:
        link, backoff = self.link, Backoff(0.02, 1, self.link.timeout)
        while True:
            call = await self._post(branch, node_wait_seconds)
            if isinstance(call.last, ReceivedResponse) and call.last.status == 200:
                answer = link.parsed(call)
                if "begin" in answer:
                    return cast(wire.Session, answer)
            self._note(seen_in(link, self.gid, call))
            if not await backoff.wait(link.io):
                raise unknown(link, self.gid, f"the node gave no statements for `{branch['name']}`")

    async def exit(self, error: BaseException | None) -> None:
        """Returns if the block has done its part, or if `error` is to be raised."""
        if error is not None:
            return await self._give_up(error)
        try:
            await self._complete()
        except BaseException as failure:
            await self._give_up(failure, self._reason_of(failure))
            raise
        # To a block or step around this one, its connections now look like any others.
        with outside_transaction():
            await self.finish()

    def _reason_of(self, failure: BaseException) -> str | None:
        """With a reason, the caller of a block gets `Aborted`, and otherwise the failure itself."""
        if isinstance(failure, CallNotJoined):
            # A block that has passed no response at all is more likely wrong than unlucky.
            return failure.why if self._require_calls().has_response else None
        if isinstance(failure, UnjoinedWrite):
            return None
        is_addition = failure is self._failure and isinstance(failure, Exception)
        return "an addition has failed" if is_addition else None

    def _close(self) -> None:
        """From now on the block takes no work."""
        self.is_open = False

    async def _complete(self) -> None:
        """Sends all work that is held back. Raises unless the transaction has all of its work."""
        self._check_complete()
        # A listener of one session can give work to another, and can add deliveries.
        for _ in range(_FLUSHES_MAX):
            if not any([await local.flush() for local in list(self._locals.values())]):
                break
        else:
            raise RuntimeError(f"a listener still adds work after {_FLUSHES_MAX} flushes")
        if self._held:
            with self._adding():
                await self._send_held(is_end=True)
        self._close()
        self._check_complete()
        if self._held:
            raise RuntimeError(f"an addition {_NOT_AWAITED}")

    def _check_complete(self) -> None:
        # Read first: the work of another thread notes its failure before it ends.
        unfinished = [*self._unfinished.values()]
        if isinstance(self._failure, Exception):
            raise self._failure
        try:
            self._check_additions()
        except RuntimeError as error:
            self._failure = self._failure or error
            raise
        if unfinished:
            raise RuntimeError(f"{unfinished[0]} {_NOT_AWAITED}")
        if self._doubtful:
            why = f"it is not known whether `{min(self._doubtful)}` was added"
            raise unknown(self.link, self.gid, why)
        if self._calls and (missing := self._calls.missing()):
            raise CallNotJoined(missing)

    async def _prepare(self, names: Iterable[str]) -> None:
        failures: dict[str, Exception] = {}

        async def prepare(name: str) -> None:
            try:
                if not failures:
                    await self._locals[name].prepare()
            except Exception as error:
                failures[name] = error

        try:
            await self.link.io.together([prepare(name) for name in names])
        except BaseException as error:
            await self._give_up(error)
            raise
        for name, failure in failures.items():
            await self._give_up(failure, f"`{name}` could not prepare")
            raise failure

    async def _end_locals(self) -> None:
        outcome = self.outcome
        for local in self._locals.values():
            if outcome == "committed":
                await settle(local)
            elif outcome == "aborted":
                await roll_back(local)
            else:
                await abandon(local, self._has_committed)

    async def _give_up(self, error: BaseException, what: str | None = None) -> None:
        """Rolls back and aborts. Raises only what says more than `error` does."""
        self._close()
        for seal in self._join_seals:
            seal.lift()
        with outside_transaction():
            await self.link.io.shielded(self._roll_back_and_abort(error, what))

    async def _roll_back_and_abort(self, error: BaseException, what: str | None) -> None:
        for local in [*self._locals.values(), *self._blocked]:
            await roll_back(local)
        await self._abort(error, what)

    async def _send_abort(
        self, error: BaseException, what: str | None, headers: dict[str, str] | None = None
    ) -> wire.Transaction | None:
        # Only the type: the text of an error may hold secrets.
        reason = f"{what or 'the block failed'}: {type(error).__name__}"
        body: dict[str, Any] = {"reason": reason}
        if is_conflict(error):
            body["retryable"] = True
        patience = None if isinstance(error, Exception) else 0
        call = await self._command("abort", body, headers=headers, patience=patience)
        try:
            seen = seen_in(self.link, self.gid, call)
        except (HandfastError, Unknown) as failure:
            log.warning("`%s` is left to abort at its deadline: %s", self.gid, failure)
            return None
        if what and isinstance(error, CallNotJoined):
            self._require_calls().mark_unreported(seen, reason)
        return seen


async def settle(local: Local) -> None:
    """What fails after the commit must not look like a failed transaction."""
    try:
        await local.settle()
    except Exception:
        log.exception("the transaction has committed, but what follows its commit has failed")
