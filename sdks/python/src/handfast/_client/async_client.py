"""The client for asyncio."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Literal, Unpack, cast

from .. import outcome, wire
from .._blocks.called_service import Called
from .._blocks.join_headers import Headers
from .._blocks.leased_transaction import Leasable
from .._blocks.open_transaction import Sessions
from .._blocks.outbox import OpenOutbox
from .._blocks.recorded_block import RecordedBlock, RecordedOutbox
from .._blocks.retry import retry
from .._edition import check_edition
from .._fields.keywords import check_attempts
from .._fields.labels import Labels
from .._io import AsyncIo
from .._link import start_up, test_mode
from .._link.client_bases import AsyncClient
from .._link.node_calls import link_to, millis, present
from .._link.session_leases import Leases
from .._local.enclosing import check_start
from .._local.other_connections import watch_other_connections
from ..audit import AuditEntry, async_entries
from ..branches import AnyCall, Time
from ..cut import AsyncSnapshot
from ..events import AsyncEvents
from ..flows import AsyncFlows
from ..groups import AsyncGroup
from ..joining import AsyncJoined
from ..lock import AsyncLock
from ..outcome import Committed
from ..run import AsyncRun
from ..saga import Duration, Saga
from ..transaction import AsyncOutbox, AsyncTransaction
from ..with_commit import AsyncWithCommit
from ..worker import AsyncWorker, Options
from . import waiting_runs
from .erasure import Erasure, erase_runs
from .run_list import RunList


class AsyncHandfast(AsyncClient):
    """`Handfast` for asyncio."""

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
        self._link = link_to(AsyncIo, url, token, ca_file, timeout)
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
    ) -> AsyncTransaction:
        """As `Handfast.transaction`."""
        fields = {"deadline": deadline, "input": input, "locks": locks, "labels": labels, **fields}
        fields["isolation"] = isolation
        if test_mode.active:
            return AsyncTransaction(RecordedBlock(self._link, gid, traceparent, sessions, **fields))
        run = Leasable(self._leases, self._link, gid, traceparent, sessions, **fields)
        return AsyncTransaction(run)

    async def retry[T](
        self,
        gid: str,
        work: Callable[[AsyncTransaction], Awaitable[T]],
        *,
        attempts: int = 5,
        **options: Any,
    ) -> T:
        """As `Handfast.retry`."""
        check_attempts(options)
        return await retry(gid, lambda name: self.transaction(name, **options), work, attempts)

    def join(self, headers: Headers) -> AsyncJoined:
        """As `Handfast.join`."""
        return AsyncJoined(Called(self._link, headers))

    def snapshot(self, resources: Sequence[str], *, keep: float = 60) -> AsyncSnapshot:
        """As `Handfast.snapshot`."""
        return AsyncSnapshot(self._link, resources, keep)

    def with_commit(self, db: Any) -> AsyncWithCommit:
        """As `Handfast.with_commit`, for the asynchronous `db` of SQLAlchemy or psycopg."""
        return AsyncWithCommit(self._link, db)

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
    ) -> AsyncOutbox:
        """As `Handfast.outbox`."""
        asked = {"resource": ask[0], "call": ask[1]}
        fields = {
            "deadline": deadline,
            "ask": asked,
            "labels": labels,
            "traceparent": traceparent,
            **fields,
        }
        kind = RecordedOutbox if test_mode.active else OpenOutbox
        return AsyncOutbox(kind(self._link, gid, db, is_async=True, **fields))

    async def submit(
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
        """As `Handfast.submit`."""
        fields = {"gid": gid, "input": input, "labels": labels, "isolation": isolation, **fields}
        flow = outcome.submit(self._link, branches, traceparent, **fields)
        return outcome.committed(self._link, await flow)

    async def apply_saga(
        self,
        definition: wire.SagaDefinition,
        *,
        reason: str | None = None,
        literal_strings: bool | None = None,
    ) -> wire.Saga:
        """As `Handfast.apply_saga`."""
        return await outcome.apply_saga(self._link, definition, reason, literal_strings)

    async def delete_saga(self, name: str) -> None:
        """As `Handfast.delete_saga`."""
        await outcome.delete_saga(self._link, name)

    async def run_saga(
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
        """As `Handfast.run_saga`."""
        check_start(str(name))
        fields = {"gid": gid, "input": input, "labels": labels, "delay": delay, **fields}
        return await outcome.run_to_commit(self._link, name, within, traceparent, **fields)

    async def start(
        self,
        branches: Iterable[wire.Branch],
        gid: str | None = None,
        *,
        input: Any = None,
        labels: Labels | None = None,
        traceparent: str | None = None,
        **fields: Any,
    ) -> AsyncRun:
        """As `Handfast.start`."""
        fields = {"gid": gid, "input": input, "labels": labels, **fields, "wait": "none"}
        seen = await outcome.submit(self._link, branches, traceparent, **fields)
        return AsyncRun(self._link, outcome.unless_aborted(seen))

    async def start_saga(
        self,
        name: str | Saga,
        input: Any = None,
        gid: str | None = None,
        *,
        delay: Duration | None = None,
        labels: Labels | None = None,
        traceparent: str | None = None,
        **fields: Any,
    ) -> AsyncRun:
        """As `Handfast.start_saga`."""
        check_start(str(name))
        fields = {"gid": gid, "input": input, "labels": labels, "delay": delay, **fields}
        fields["wait"] = "none"
        seen = await outcome.run_saga(self._link, name, 0, traceparent, **fields)
        return AsyncRun(self._link, outcome.unless_aborted(seen))

    async def get_run(self, gid: str) -> AsyncRun:
        """As `Handfast.get_run`."""
        return AsyncRun(self._link, await self.get(gid))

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
    ) -> AsyncIterator[wire.TransactionLine]:
        """As `Handfast.list_runs`."""
        filters = {"saga": saga, "state": state, "prefix": prefix, "resource": resource}
        return aiter(RunList(self._link, labels, since, until, **filters))

    async def erase(
        self, gid: str | None = None, *, labels: Mapping[str, str] | None = None, reason: str = ""
    ) -> Erasure:
        """As `Handfast.erase`."""
        return await erase_runs(self._link, gid, labels, reason)

    def worker(self, *sagas: Saga, **options: Unpack[Options]) -> AsyncWorker:
        """As `Handfast.worker`."""
        return AsyncWorker(self._link, sagas, **options)

    async def signal(self, gid: str, name: str, data: Any = None) -> wire.Receipt:
        """As `Handfast.signal`."""
        return await waiting_runs.tell(self._link, gid, "signal", name=name, data=data)

    async def reply(
        self,
        gid: str,
        branch: str,
        output: Any = None,
        *,
        refused: str | None = None,
        op: waiting_runs.Op = "do",
    ) -> wire.Receipt:
        """As `Handfast.reply`."""
        return await waiting_runs.reply(self._link, gid, branch, output, refused, op)

    async def cancel(self, gid: str, branch: str) -> wire.Receipt:
        """As `Handfast.cancel`."""
        return await waiting_runs.tell(self._link, gid, "cancel", branch=branch)

    async def get(self, gid: str) -> wire.Transaction:
        """As `Handfast.get`."""
        return cast(wire.Transaction, await self._link.json("GET", outcome.path_of(gid)))

    async def wait(self, gid: str, timeout: float = 60) -> Committed:
        """As `Handfast.wait`."""
        return await outcome.wait(self._link, gid, timeout)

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
        cancel: bool = True,
    ) -> AsyncLock:
        """As `Handfast.lock`. With `cancel`, a loss cancels the block."""
        request = present(ttl_ms=millis(ttl), mode=mode, owner=owner, delay_ms=millis(delay))
        return AsyncLock(self._link, name, wait, request, on_lost, cancel=cancel)

    @property
    def events(self) -> AsyncEvents:
        """The event store."""
        return AsyncEvents(self)

    def group(self, name: str) -> AsyncGroup:
        """A consumer group."""
        return AsyncGroup(self, name)

    @property
    def flows(self) -> AsyncFlows:
        """The flows that the node follows."""
        return AsyncFlows(self._link)

    def audit(self, **filters: str | int) -> AsyncIterator[AuditEntry]:
        """As `Handfast.audit`."""
        return async_entries(self._link, filters)

    async def close(self) -> None:
        """Closes the connections, and gives up what `start_without_node` has left to do."""
        start_up.cancel_deferred(self._link)
        await self._leases.here().close()
        await self._link.io.close()

    async def __aenter__(self) -> AsyncHandfast:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
