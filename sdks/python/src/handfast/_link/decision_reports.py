"""Tells the node which leased blocks a database has committed. No caller waits for that."""

from __future__ import annotations

import atexit
import contextlib
import json
import os
import threading
import time
from dataclasses import dataclass, field

from .. import wire
from .._io import ReceivedResponse, block
from .node_calls import Link

_EVERY = 0.25
_WITHIN = 1.0
_TRIES_MAX = 4


@dataclass
class _Report:
    secret: str
    decided: list[tuple[str, int]] = field(default_factory=list)
    failures: int = 0


class Reports:
    """A thread sends them, also for asyncio: a loop may end with its last block."""

    def __init__(self, link: Link) -> None:
        """`link` blocks."""
        self._link, self._pid = link, os.getpid()
        self._lock = threading.Lock()
        # By the lease's prefix. A number stays until it is sent, so that `close` misses none.
        self._unsent: dict[str, _Report] = {}
        self._has_thread = False

    def add(self, gid_prefix: str, secret: str, resource: str, number: int) -> None:
        with self._lock:
            if gid_prefix not in self._unsent:
                self._unsent[gid_prefix] = _Report(secret)
            self._unsent[gid_prefix].decided.append((resource, number))
            had_thread, self._has_thread = self._has_thread, True
        if not had_thread:
            try:
                atexit.register(self._send_at_exit)
                threading.Thread(target=self._run, name="handfast-reports", daemon=True).start()
            except RuntimeError:
                # The interpreter is ending, or has no thread left. The node reads the marks anyway.
                with self._lock:
                    self._unsent, self._has_thread = {}, False

    async def send_last(self, link: Link) -> None:
        with self._lock:
            unsent, self._unsent = self._unsent, {}
        for gid_prefix, report in unsent.items():
            await _send(link, gid_prefix, report.secret, [*report.decided])

    def _send_at_exit(self) -> None:
        # A forked process inherits the hook, and perhaps a lock that is held.
        if os.getpid() == self._pid:
            block(self.send_last(self._link))

    def _run(self) -> None:
        while True:
            time.sleep(_EVERY)
            with self._lock:
                if not (unsent := [*self._unsent.items()]):
                    atexit.unregister(self._send_at_exit)
                    self._has_thread = False
                    return
            for gid_prefix, report in unsent:
                self._try(gid_prefix, report)

    def _try(self, gid_prefix: str, report: _Report) -> None:
        decided = [*report.decided]
        is_done = block(_send(self._link, gid_prefix, report.secret, decided))
        report.failures = 0 if is_done else report.failures + 1
        with self._lock:
            if is_done or report.failures >= _TRIES_MAX:
                del report.decided[: len(decided)]
            if not report.decided and self._unsent.get(gid_prefix) is report:
                del self._unsent[gid_prefix]


async def _send(link: Link, gid_prefix: str, secret: str, decided: list[tuple[str, int]]) -> bool:
    """Returns whether the node has taken it."""
    numbers: dict[str, list[int]] = {}
    for resource, number in decided:
        numbers.setdefault(resource, []).append(number)
    report: wire.ReportDecided = {"gid_prefix": gid_prefix, "secret": secret, "decided": numbers}
    # The SDK's exact encoder would make a call for each number.
    body = json.dumps(report).encode()
    path = "/v1/session-leases:report"
    with contextlib.suppress(Exception):
        call = await link.call("POST", path, body, patience=0, attempt=_WITHIN, lean=True)
        return isinstance(call.last, ReceivedResponse) and call.last.status < 300
    return False
