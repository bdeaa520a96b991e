"""A worker's requests to the node, and which of their failures can pass."""

from __future__ import annotations

import logging
import math
import os
import re
import secrets
import socket
import threading
import time
from collections.abc import Sequence
from typing import Any

import httpx

from .. import wire
from .._io import Fault, block
from .._link.node_calls import Link, escape
from ..errors import HandfastError, NotHandfast, Unknown
from ..saga import Saga

_log = logging.getLogger("handfast")

PAUSE_MAX = 0.5
# The time for a response, beside the node's own wait, even if leases are very short.
_RESPONSE_SECONDS_MIN = 5.0
_BRIEF_WAIT_MS = 100
_REFUSALS = (400, 403, 404, 405, 413, 422)


class ReportRefused(Exception):
    """The node or a proxy does not read these results, and would not the next time."""


class Polls:
    """Each method returns `None` after a failure that may pass, and raises any other."""

    def __init__(self, link: Link, sagas: Sequence[Saga], capacity: int) -> None:
        host = re.sub(r"[^A-Za-z0-9._-]", "", socket.gethostname())[:40]
        self._name = f"{host}-{os.getpid()}-{secrets.token_hex(4)}"
        self._link, self._path = link, f"/v1/workers/{escape(sagas[0].resource)}:poll"
        names = sorted({*map(str, sagas)})
        self._identity = {"worker": self._name, "sagas": names, "capacity": capacity}
        self.lease_ms = 10_000
        self._renewed_at: float | None = None
        self._responded_at = -math.inf
        self._is_away, self._away_lock = False, threading.Lock()
        self.has_ended = False
        """The worker does not wait for its last renewal, whose failure then means nothing."""

    def check(self, step_limits: dict[str, int]) -> None:
        """Raises unless the node lets this worker take calls."""
        body = self._body({"running": [], "take": 0, "wait_ms": 0, "take_by_step": step_limits})
        response: wire.WorkerOrders = block(self._link.json("POST", self._path, body, reads=True))
        self.lease_ms = response["lease_ms"]
        self._responded_at = time.monotonic()

    def take(
        self,
        running: list[str],
        count: int,
        by_step: dict[str, int],
        *,
        is_stopping: bool,
        is_brief: bool,
    ) -> wire.WorkerOrders | None:
        """Renews the leases, and waits for calls or for news of the leases."""
        wait_ms = min(self.lease_ms // 4, _BRIEF_WAIT_MS) if is_brief else self.lease_ms // 4
        fields = {"running": running, "take": count, "wait_ms": wait_ms, "stopping": is_stopping}
        if response := self._send(fields | {"take_by_step": by_step}):
            self.lease_ms = response["lease_ms"]
            self._responded_at = time.monotonic()
        return response

    @property
    def lease_seconds(self) -> float:
        return self.lease_ms / 1000

    @property
    def urls(self) -> list[str]:
        return [str(httpx.URL(base + self._path)) for base in self._link.bases]

    def has_recent_response(self) -> bool:
        return time.monotonic() - self._responded_at < self.lease_seconds

    def note_renewal(self, sent_at: float) -> None:
        self._renewed_at = max(self._renewed_at or sent_at, sent_at)

    def renewal(self, running: list[str], polled_at: float, *, is_stopping: bool) -> dict[str, Any]:
        """What the renewing process sends if the poll after that of `polled_at` is late."""
        lease = self.lease_seconds
        # The poll that is under way may bring calls, which this process cannot read in time.
        fields = {"take": 0, "wait_ms": 0, "stopping": is_stopping, "wants_other_leases": True}
        return {
            "running": running,
            "polled_at": polled_at,
            # Each of the two polls waits for a quarter of a lease at most.
            "due_at": min(time.monotonic() + lease / 3, polled_at + lease * 0.6),
            "lease_ms": self.lease_ms,
            "address": self._link.at,
            "headers": self._link.headers({"content-type": "application/json"}),
            "body": {**self._identity, **fields},
        }

    def report(
        self, results: list[dict[str, Any]], *, is_stopping: bool
    ) -> wire.WorkerOrders | None:
        return self._send({"results": results, "take": 0, "wait_ms": 0, "stopping": is_stopping})

    def note_failure(self, error: Exception) -> None:
        """Logs only the first failure of a series."""
        with self._away_lock:
            if not (self._is_away or self.has_ended):
                _log.warning("the worker %s waits for the node: %s", self._name, error)
            self._is_away = True

    def _body(self, fields: dict[str, Any]) -> dict[str, Any]:
        silent = 0 if self._renewed_at is None else time.monotonic() - self._renewed_at
        return {**self._identity, **fields, "silent_ms": round(silent * 1000)}

    def _send(self, fields: dict[str, Any]) -> wire.WorkerOrders | None:
        within = fields["wait_ms"] / 1000 + max(self.lease_ms / 2000, _RESPONSE_SECONDS_MIN)
        options: dict[str, Any] = {"patience": 0, "attempt": within, "reads": True, "lean": True}
        # `silent_ms` grows while an address is silent, so each attempt gets a new body.
        call = block(self._link.call("POST", self._path, lambda: self._body(fields), **options))
        try:
            response: wire.WorkerOrders = self._link.parsed(call)
            if not (isinstance(response, dict) and "lease_ms" in response):
                raise NotHandfast("the response is not that of a Handfast node")
        except (HandfastError, Unknown) as error:
            status = 0 if isinstance(call.last, Fault) else call.last.status
            if fields.get("results") and status in (400, 413, 422):
                raise ReportRefused(str(error)) from error
            # A proxy's refusal may pass, and so may a 401, when the token's file is replaced.
            if status in _REFUSALS and not isinstance(error, NotHandfast):
                raise
            self.note_failure(error)
            return None
        with self._away_lock:
            if self._is_away:
                _log.info("the worker %s has reached the node", self._name)
            self._is_away = False
        return response
