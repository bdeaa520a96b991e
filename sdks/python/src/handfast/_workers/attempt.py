"""One call that a worker has taken, from its lease to its result."""

from __future__ import annotations

import asyncio
import logging
import time
from typing import Any, cast

from .. import wire
from .._call import Call, Fence, Kind, _keep_ms, pairs
from .._sagas.functions import Function
from ..cancellation import Cancellation, Reason
from .results import Result, failed, from_application

_log = logging.getLogger("handfast")


class Attempt:
    """`fields` are those of the call in the node's response to the poll of `polled_at`."""

    def __init__(self, fields: wire.WorkerCall, polled_at: float) -> None:
        self.fields = fields
        self.lease: str = fields["lease"]
        self.saga = f"{fields['saga']}@{fields['version']}"
        self.limit_key = f"{self.saga}/{fields['step']}" if fields["verb"] == "do" else None
        """Its name in `take_by_step`. Undos have no limit."""
        self.polled_at = polled_at
        self.renewed_at = polled_at
        """When the last request was sent that has given or renewed its lease."""
        self.headers = dict(pairs(fields.get("headers") or {}))
        self.timeout_at = time.monotonic() + fields["timeout_ms"] / 1000
        self.cancellation = Cancellation()
        self.task: asyncio.Task[Any] | None = None
        self.function: Function | None = None
        self.is_lost = self.is_logged_as_overdue = False
        self.has_external_effect = False
        """Whether it is the do of an external step, and has begun."""
        self.has_ended_late = False
        """Whether its lease may have been over when the function ended."""
        self.result: Result | None = None
        self.report_at = 0.0

    def call(self) -> Call:
        fields, fence = self.fields, self.headers.get("handfast-fence")
        if not (key := fields.get("key")):
            raise RuntimeError(
                "the call has no `key`, because the node is older than this SDK: upgrade the node"
            )
        return Call(
            fields["gid"],
            fields["branch"],
            cast(Kind, fields["verb"]),
            fields["attempt"],
            fence=Fence.from_header(fence) if fence else None,
            body=fields["body"].encode(),
            keep_ms=_keep_ms([*self.headers.items()]),
            traceparent=self.headers.get("traceparent"),
            tracestate=self.headers.get("tracestate"),
            _step_key=key,
        )

    def report(self) -> Result:
        """Its entry in `results`, which tells the node of an effect that may follow the undo."""
        result = self.result or {}
        if self.has_ended_late and self.has_external_effect:
            # In a refusal, `needs_undo` does not say that it is late.
            if self.is_lost and result.get("needs_undo"):
                result = failed(RuntimeError("the function has refused after losing its lease"))
            result = {"needs_undo": True, **result}
        if result.get("outcome") == "failed" and self.function and self.function.reported_name:
            result = {**result, "function": self.function.reported_name}
        if result.get("outcome") == "failed" and self.cancellation.reason == "stopping":
            result = {**result, "given_back": True}
        return {"lease": self.lease, **result}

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
