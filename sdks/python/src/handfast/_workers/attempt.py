"""One call that a worker has taken, from its lease to its result."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Mapping
from typing import Any

from .._call import Call, Fence, _keep_ms, pairs
from ..cancellation import Cancellation, Reason
from .results import Result, from_application

_log = logging.getLogger("handfast")


class Attempt:
    """`fields` are those of the call in the node's response."""

    def __init__(self, fields: Mapping[str, Any]) -> None:
        self.fields = fields
        self.lease: str = fields["lease"]
        self.saga = f"{fields['saga']}@{fields['version']}"
        self.headers = dict(pairs(fields.get("headers") or {}))
        self.timeout_at = time.monotonic() + fields["timeout_ms"] / 1000
        self.cancellation = Cancellation()
        self.task: asyncio.Task[Any] | None = None
        self.is_lost = False
        self.result: Result | None = None
        self.report_at = 0.0

    def call(self) -> Call:
        fields, fence = self.fields, self.headers.get("handfast-fence")
        return Call(
            fields["gid"],
            fields["branch"],
            fields["verb"],
            fields["attempt"],
            fence=Fence.from_header(fence) if fence else None,
            body=fields["body"].encode(),
            keep_ms=_keep_ms([*self.headers.items()]),
        )

    def cancel(self, reason: Reason) -> None:
        """Only the first reason counts, so that a function's clean-up is not interrupted."""
        if not self.cancellation.is_set():
            self.cancellation._set(reason)
            if (task := self.task) and not task.get_loop().is_closed():
                task.get_loop().call_soon_threadsafe(task.cancel, reason)

    def log(self, level: int, event: str, error: BaseException | None = None) -> None:
        about = {name: self.fields[name] for name in ("gid", "step", "attempt")}
        text = "the %s of %s %s (gid %s, step %s, attempt %d)"
        values = self.fields["verb"], self.saga, event, *about.values()
        trace = None if error is None else (type(error), error, from_application(error))
        _log.log(level, text, *values, exc_info=trace, extra=about)
