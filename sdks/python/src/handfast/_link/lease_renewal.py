"""Renews the lease of a group's events, or of an idempotency key, beside the work."""

from __future__ import annotations

import time
from collections.abc import Mapping

from ..errors import Broken, Busy, HandfastError, ProblemError, Unknown
from .node_calls import Link

# A thread cannot be cancelled, so it looks this often whether it is still needed.
_LOOK_EVERY = 0.1


def may_pass(error: HandfastError | Unknown) -> bool:
    """Whether the error has to do with the node or the way to it, and not with the request."""
    if not isinstance(error, ProblemError):
        return True
    is_fault = isinstance(error, Broken) and error.code != "events_unreadable"
    return is_fault or isinstance(error, Busy) or error.retryable


class Renewal:
    """Posts `body` to `path` until it is stopped or refused. `sent` is when the lease began."""

    def __init__(
        self, link: Link, path: str, body: Mapping[str, object], lease_ms: int, sent: float
    ) -> None:
        self._lease = lease_ms / 1000
        self._sent = sent
        self._is_stopped = False
        self.is_refused = False
        self._job = link.io.spawn(self._renew(link, path, body))

    @property
    def is_held(self) -> bool:
        """Whether the lease certainly lasts, with a margin for clocks of different speed."""
        return not self.is_refused and time.monotonic() < self._sent + self._lease * 0.95

    def stop(self) -> None:
        self._is_stopped = True
        self._job.cancel()

    async def _renew(self, link: Link, path: str, body: Mapping[str, object]) -> None:
        due = self._sent + self._lease / 3
        while not self._is_stopped:
            now = time.monotonic()
            if now < due:
                await link.io.sleep(min(due - now, _LOOK_EVERY))
                continue
            try:
                await link.json("POST", path, body, patience=0)
                self._sent, due = now, now + self._lease / 3
            except (HandfastError, Unknown) as error:
                if not may_pass(error):
                    self.is_refused = True
                    return
                due = time.monotonic() + self._lease / 12
