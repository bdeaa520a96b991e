"""The clients: one that blocks, and one for asyncio."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Literal, Unpack, cast

from . import outcome, wire
from ._blocks.called_service import Called
from ._blocks.join_headers import Headers
from ._blocks.leased_transaction import Leasable
from ._blocks.open_transaction import Sessions
from ._blocks.outbox import OpenOutbox
from ._blocks.recorded_block import RecordedBlock, RecordedOutbox
from ._blocks.retry import retry
from ._client import waiting_runs
from ._client.async_client import AsyncHandfast
from ._client.erasure import Erasure, erase_runs
from ._client.run_list import RunList
from ._edition import check_edition
from ._fields.keywords import check_attempts
from ._fields.labels import Labels
from ._io import BlockingIo, block, block_until_cancelled
from ._link import start_up, test_mode
from ._link.client_bases import BlockingClient
from ._link.node_calls import link_to, millis, present
from ._link.session_leases import Leases
from ._local.enclosing import check_start
from ._local.other_connections import watch_other_connections
from .audit import AuditEntry, entries
from .branches import AnyCall, Time
from .cut import Snapshot
from .events import Events
from .flows import Flows
from .groups import Group
from .joining import Joined, require_kind
from .lock import Lock
from .outcome import Committed
from .run import Run
from .saga import Duration, Saga
from .transaction import Outbox, Transaction
from .with_commit import WithCommit
from .worker import Options, Worker

__all__ = ["AsyncHandfast", "Handfast"]


class Handfast(BlockingClient):
    """A blocking client, which threads may share. It connects at its first call.

    `url` lists the addresses of a node and its standbys, with commas between them. Without it,
    the command line's variables are read, such as `HANDFAST_SERVER`. `timeout` is how many seconds
    a call is retried while no node answers. A transaction that does not commit raises `Aborted`
    or `Unknown`. A `token` that is a `Path` is read for each request.

    In a request, `{{` in a plain string is text, and only a `Template` is a template, unless
    `literal_strings` is false.

    Unless `start_without_node` is false, a worker's `start`, `Steps.register` and a group's
    `create` return although the node is down, and finish in the background.

    With `fail_fast`, a call raises `Unreachable` at once while no address takes connections;
    commits and aborts are still retried.
    """

    def __init__(
        self,
        url: str | None = None,
        *,
        token: str | Path | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        timeout: float = 10,
        edition: int | None = None,
        literal_strings: bool | None = None,
        start_without_node: bool = True,
        fail_fast: bool = False,
    ) -> None:
        check_edition(edition)
        self._link = link_to(BlockingIo, url, token, ca_file, timeout)
        self._link.set_options(literal_strings, start_without_node, fail_fast)
        self._leases = Leases(self._link)
        watch_other_connections()

    def transaction(
        self,
        gid: str | None = None,
        *,
        deadline: Time = 60,
        input: Any = None,
        locks: Sequence[str] | None = None,
        isolation: Literal["serializable"] | None = None,
        sessions: Sessions | None = None,
        labels: Labels | None = None,
        traceparent: str | None = None,
        **fields: Any,
    ) -> Transaction:
        """A block that commits when it ends, and aborts if it raises or passes its `deadline`.

        If the gid was used before, the block does not run, and entering it raises how the first
        run ended: `AlreadyCommitted`, `Aborted` or `Unknown`.

        `sessions` names the resources that the block will join, or the resource for each name.
        That saves a request for each, and the block must join them all.
        """
        fields = {"deadline": deadline, "input": input, "locks": locks, "labels": labels, **fields}
        fields["isolation"] = isolation
        if test_mode.active:
            return Transaction(RecordedBlock(self._link, gid, traceparent, sessions, **fields))
        run = Leasable(self._leases, self._link, gid, traceparent, sessions, **fields)
        return Transaction(run)

    def retry[T](
        self, gid: str, work: Callable[[Transaction], T], *, attempts: int = 5, **options: Any
    ) -> T:
        """Runs `work(tx)` in a block, again after each retryable abort, and returns its result.

        It runs up to `attempts` times, and `gid` commits at most once, whatever the number of
        callers. The options and errors are those of `transaction`.
        """

        async def run(tx: Transaction) -> T:
            return work(tx)

        require_kind(work, is_async=False)
        check_attempts(options)
        return block(retry(gid, lambda name: self.transaction(name, **options), run, attempts))

    def join(self, headers: Headers) -> Joined:
        """A block in the transaction of the service that has sent these request headers.

        It prepares when it ends. Respond after it, with its `response_headers`.
        Raises `JoinRefused` if the request must not be served.
        """
        return Joined(Called(self._link, headers))

    def snapshot(self, resources: Sequence[str], *, keep: float = 60) -> Snapshot:
        """A block in which your own connections read one consistent cut of these resources.

        They can join it for `keep` seconds, and then read for as long as the block runs.
        """
        return Snapshot(self._link, resources, keep)

    def with_commit(self, db: Any) -> WithCommit:
        """Starts, signals, cancels and delivers with the commit of your own transaction on `db`.

        Each is one `INSERT` into the outbox table, which works while the node is down. `db` is a
        session or connection of SQLAlchemy, Django, psycopg, PyMySQL or mysqlclient, or the alias
        of a Django database.
        """
        return WithCommit(self._link, db)

    def outbox(
        self,
        db: Any,
        gid: str | None = None,
        *,
        ask: tuple[str, AnyCall],
        deadline: Time = 30,
        labels: Labels | None = None,
        traceparent: str | None = None,
        **fields: Any,
    ) -> Outbox:
        """A block that is one local transaction of `db`, whose commit releases its deliveries.

        `ask` is the resource and the call at which `Steps.ask` answers for that database.
        """
        asked = {"resource": ask[0], "call": ask[1]}
        fields = {
            "deadline": deadline,
            "ask": asked,
            "labels": labels,
            "traceparent": traceparent,
            **fields,
        }
        kind = RecordedOutbox if test_mode.active else OpenOutbox
        return Outbox(kind(self._link, gid, db, is_async=False, **fields))

    def submit(
        self,
        branches: Iterable[wire.Branch],
        gid: str | None = None,
        *,
        input: Any = None,
        isolation: wire.TransactionIsolation | None = None,
        labels: Labels | None = None,
        traceparent: str | None = None,
        **fields: Any,
    ) -> Committed:
        """Runs a whole transaction in one request. It is safe to repeat under the same gid.

        With `isolation="snapshot"` it only reads, is not recorded, and reads anew when repeated.
        Further keywords are fields of the request, such as `ack`, `locks` and `deadline`.
        """
        fields = {"gid": gid, "input": input, "labels": labels, "isolation": isolation, **fields}
        flow = outcome.submit(self._link, branches, traceparent, **fields)
        return outcome.committed(self._link, block_until_cancelled(flow))

    def apply_saga(
        self,
        definition: wire.SagaDefinition,
        *,
        reason: str | None = None,
        literal_strings: bool | None = None,
    ) -> wire.Saga:
        """Stores a saga's definition. Applying the same one again changes nothing.

        Its plain strings are templates, as in a file, unless this call or else the client has
        `literal_strings=True`.
        """
        return block(outcome.apply_saga(self._link, definition, reason, literal_strings))

    def delete_saga(self, name: str) -> None:
        """Deletes all versions of a saga. Its runs go on, and its versions are not used again."""
        block(outcome.delete_saga(self._link, name))

    def run_saga(
        self,
        name: str | Saga,
        input: Any = None,
        gid: str | None = None,
        *,
        within: float | None = None,
        delay: Duration | None = None,
        labels: Labels | None = None,
        traceparent: str | None = None,
        **fields: Any,
    ) -> Committed:
        """Runs a stored saga, which may take `within` seconds. Otherwise as `submit`.

        A `Saga` runs with its own version, and a name with the last one. `within` is 60, but a
        `Saga` in workers is awaited without limit, also through its waits and the node's restarts.
        With `delay`, the run is queued for that time before it begins.
        """
        check_start(str(name))
        fields = {"gid": gid, "input": input, "labels": labels, "delay": delay, **fields}
        return block_until_cancelled(
            outcome.run_to_commit(self._link, name, within, traceparent, **fields)
        )

    def start(
        self,
        branches: Iterable[wire.Branch],
        gid: str | None = None,
        *,
        input: Any = None,
        labels: Labels | None = None,
        traceparent: str | None = None,
        **fields: Any,
    ) -> Run:
        """As `submit`, but returns as soon as the node has the run."""
        fields = {"gid": gid, "input": input, "labels": labels, **fields, "wait": "none"}
        seen = block(outcome.submit(self._link, branches, traceparent, **fields))
        return Run(self._link, outcome.unless_aborted(seen))

    def start_saga(
        self,
        name: str | Saga,
        input: Any = None,
        gid: str | None = None,
        *,
        delay: Duration | None = None,
        labels: Labels | None = None,
        traceparent: str | None = None,
        **fields: Any,
    ) -> Run:
        """As `run_saga`, but returns as soon as the node has the run.

        Inside a block, both raise `RuntimeError`: use `tx.start_saga`, or `outside_transaction`.
        """
        check_start(str(name))
        fields = {"gid": gid, "input": input, "labels": labels, "delay": delay, **fields}
        fields["wait"] = "none"
        seen = block(outcome.run_saga(self._link, name, 0, traceparent, **fields))
        return Run(self._link, outcome.unless_aborted(seen))

    def get_run(self, gid: str) -> Run:
        """The run with this gid, whoever has started it. Raises `NotFound`."""
        return Run(self._link, self.get(gid))

    def list_runs(
        self,
        *,
        saga: str | None = None,
        state: str | None = None,
        prefix: str | None = None,
        resource: str | None = None,
        labels: Mapping[str, str] | None = None,
        since: datetime | None = None,
        until: datetime | None = None,
    ) -> Iterator[wire.TransactionLine]:
        """The transactions that match all filters, the newest first, read as you iterate.

        `since` (inclusive) and `until` (exclusive) limit the time of the last change. The iterator
        raises `Unreachable` at its end if it may lack runs, because a node of the cluster is away.
        """
        filters = {"saga": saga, "state": state, "prefix": prefix, "resource": resource}
        return iter(RunList(self._link, labels, since, until, **filters))

    def erase(
        self, gid: str | None = None, *, labels: Mapping[str, str] | None = None, reason: str = ""
    ) -> Erasure:
        """Erases the data of a finished run, or of all that have these labels.

        They keep their gid and outcome, and `reason`, which should name no person. This needs the
        role `operate`. Raises `NotFound` for an unknown gid, and `Unknown` if data may be left.
        It is safe to repeat.
        """
        return block(erase_runs(self._link, gid, labels, reason))

    def worker(self, *sagas: Saga, **options: Unpack[Options]) -> Worker:
        """A worker for the functions of these sagas. Use it in `with`, or call its `run`.

        `handfast.worker.Options` explains the keywords.
        """
        return Worker(self._link, sagas, **options)

    def signal(self, gid: str, name: str, data: Any = None) -> wire.Receipt:
        """Sends a signal, whose `data` becomes the output of its wait. Raises `TooLate`.

        A signal that comes early is kept, and a repeated one counts once. One that the wait does
        not `accept` is `ignored`.
        """
        return block(waiting_runs.tell(self._link, gid, "signal", name=name, data=data))

    def reply(
        self,
        gid: str,
        branch: str,
        output: Any = None,
        *,
        refused: str | None = None,
        op: waiting_runs.Op = "do",
    ) -> wire.Receipt:
        """Reports the result of a step that has answered 202. Raises `TooLate`.

        `branch` is its name or id. `refused` is the reason, if it is not done and never will be.
        """
        return block(waiting_runs.reply(self._link, gid, branch, output, refused, op))

    def cancel(self, gid: str, branch: str) -> wire.Receipt:
        """Cancels a delayed delivery. Raises `TooLate` if it may have left."""
        return block(waiting_runs.tell(self._link, gid, "cancel", branch=branch))

    def get(self, gid: str) -> wire.Transaction:
        """The state of a transaction, with its branches and timeline."""
        return cast(wire.Transaction, block(self._link.json("GET", outcome.path_of(gid))))

    def wait(self, gid: str, timeout: float = 60) -> Committed:
        """Waits for the outcome of the newest try. Raises `NotFound` for an unknown gid."""
        return block_until_cancelled(outcome.wait(self._link, gid, timeout))

    def lock(
        self,
        name: str,
        *,
        ttl: float = 30,
        wait: float = 30,
        mode: wire.LockMode | None = None,
        owner: str | None = None,
        delay: float | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> Lock:
        """A block under a lock. Raises `LockHeld` after `wait`, and `LockLost` at its end."""
        request = present(ttl_ms=millis(ttl), mode=mode, owner=owner, delay_ms=millis(delay))
        return Lock(self._link, name, wait, request, on_lost)

    @property
    def events(self) -> Events:
        """The event store."""
        return Events(self)

    def group(self, name: str) -> Group:
        """A consumer group."""
        return Group(self, name)

    @property
    def flows(self) -> Flows:
        """The flows that the node follows."""
        return Flows(self._link)

    def audit(self, **filters: str | int) -> Iterator[AuditEntry]:
        """The commands of operators, the newest first, by the filters of `GET /v1/audit`."""
        return entries(self._link, filters)

    def close(self) -> None:
        """Closes the connections, and gives up what `start_without_node` has left to do."""
        start_up.cancel_deferred(self._link)
        block(self._leases.here().close())
        block(self._link.io.close())

    def __enter__(self) -> Handfast:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
