"""Starts, signals, cancellations and deliveries as rows of the application's own transaction."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any

from . import wire
from ._db.connection import finish
from ._fields.labels import Labels
from ._link.node_calls import Link
from ._outbox import requests, table
from .branches import AnyCall
from .outcome import gid_or_new
from .run import AsyncRun, Run
from .saga import Duration, Saga

__all__ = ["AsyncWithCommit", "WithCommit"]


class _ExpectedRun(Run):
    _may_be_absent = True


class _AsyncExpectedRun(AsyncRun):
    _may_be_absent = True


def _unseen(gid: str) -> wire.Transaction:
    return {"gid": gid, "outcome": "unknown", "state": "running"}


class _Base:
    _is_async: bool

    def __init__(self, link: Link, db: Any) -> None:
        self._link = link
        self._db = db
        if table.adapt_for_outbox(db).is_async != self._is_async:
            kind = "blocking" if self._is_async else "asyncio"
            client = "Handfast" if self._is_async else "AsyncHandfast"
            raise TypeError(f"this {type(db).__name__} is {kind}: use it with `{client}`")

    async def _insert(self, request: str) -> None:
        # A scoped session or an alias stands for another connection in each thread.
        await table.add_row(table.adapt_for_outbox(self._db), request)


class WithCommit(_Base):
    """Each method inserts one row into `handfast_outbox`, and sends nothing to the node.

    The node carries the request out if and only if your transaction commits. All strings are text,
    and a `Template` is refused. Arguments are checked first, so that after a `TypeError`,
    `ValueError` or `BadRequest` the transaction can go on.
    """

    _is_async = False

    def start_saga(
        self,
        saga: str | Saga,
        input: Any = None,
        gid: str | None = None,
        *,
        version: int | None = None,
        labels: Labels | None = None,
        delay: Duration | None = None,
    ) -> Run:
        """Starts a run. A saga that the node lacks starts when it is stored.

        After your commit, the result's `wait` also waits for the run to appear.
        """
        gid = gid_or_new(self._link, gid)
        finish(self._insert(requests.start(saga, input, gid, version, labels, delay)))
        return _ExpectedRun(self._link, _unseen(gid))

    def signal(self, gid: str, name: str, data: Any = None) -> None:
        """Sends a signal, whose `data` becomes the output of its wait."""
        finish(self._insert(requests.signal(gid, name, data)))

    def cancel(self, gid: str, *, reason: str | None = None) -> None:
        """Aborts the whole run as `Run.cancel` does, unless that is too late."""
        finish(self._insert(requests.cancel(gid, reason)))

    def deliver(
        self,
        resource: str,
        what: AnyCall | wire.Message,
        data: Any = None,
        *,
        gid: str | None = None,
        order_key: str | None = None,
        delay: Duration | None = None,
        until: datetime | str | None = None,
        retry: Mapping[str, Any] | None = None,
        responses: wire.Responses | None = None,
        labels: Labels | None = None,
    ) -> str:
        """Makes a call, or sends a message of the type `what`, until it is accepted.

        `data` is its body or data. Returns the gid of the delivery's transaction.
        """
        gid = gid_or_new(self._link, gid)
        options = {"order_key": order_key, "until": until, "retry": retry, "responses": responses}
        finish(self._insert(requests.delivery(resource, what, data, gid, labels, delay, **options)))
        return gid


class AsyncWithCommit(_Base):
    """`WithCommit` for asyncio."""

    _is_async = True

    async def start_saga(
        self,
        saga: str | Saga,
        input: Any = None,
        gid: str | None = None,
        *,
        version: int | None = None,
        labels: Labels | None = None,
        delay: Duration | None = None,
    ) -> AsyncRun:
        """As `WithCommit.start_saga`."""
        gid = gid_or_new(self._link, gid)
        await self._insert(requests.start(saga, input, gid, version, labels, delay))
        return _AsyncExpectedRun(self._link, _unseen(gid))

    async def signal(self, gid: str, name: str, data: Any = None) -> None:
        """As `WithCommit.signal`."""
        await self._insert(requests.signal(gid, name, data))

    async def cancel(self, gid: str, *, reason: str | None = None) -> None:
        """As `WithCommit.cancel`."""
        await self._insert(requests.cancel(gid, reason))

    async def deliver(
        self,
        resource: str,
        what: AnyCall | wire.Message,
        data: Any = None,
        *,
        gid: str | None = None,
        order_key: str | None = None,
        delay: Duration | None = None,
        until: datetime | str | None = None,
        retry: Mapping[str, Any] | None = None,
        responses: wire.Responses | None = None,
        labels: Labels | None = None,
    ) -> str:
        """As `WithCommit.deliver`."""
        gid = gid_or_new(self._link, gid)
        options = {"order_key": order_key, "until": until, "retry": retry, "responses": responses}
        await self._insert(requests.delivery(resource, what, data, gid, labels, delay, **options))
        return gid
