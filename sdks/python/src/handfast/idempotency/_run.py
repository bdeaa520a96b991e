"""A run of a request: its lease, its steps, and its end."""

from __future__ import annotations

import hashlib
import logging
import time
import uuid
from collections.abc import Awaitable, Callable, Mapping
from decimal import Decimal
from typing import Any

from .. import json, wire
from .._db.connection import blocking, resolved
from .._frameworks import retry_later
from .._http import Request, Response
from .._io import Backoff, block
from .._link.lease_renewal import Renewal, may_pass
from .._link.node_calls import Link, escape, present
from ..branches import refuse_rounded
from ..errors import HandfastError, ProblemError, Unknown
from ._answers import NOT_STORED, End, end_of, refusal, stored
from ._fingerprint import sized
from ._rule import Rule

log = logging.getLogger("handfast")
# How long to try to end a run while the node is away.
KEEP_TRYING = 600
# The only field of a recorded result that is kept as JSON text.
AS_TEXT = "handfast.json"


class StepNotRecorded(Exception):
    """The step may have been done, and its result is not recorded. Let the request fail."""


def _is_plain_json(value: object) -> bool:
    if isinstance(value, Mapping):
        return all(isinstance(key, str) and _is_plain_json(item) for key, item in value.items())
    if isinstance(value, (list, tuple)):
        return all(map(_is_plain_json, value))
    return value is None or isinstance(value, (str, int, float, Decimal))


def _is_text(data: object) -> bool:
    return isinstance(data, Mapping) and len(data) == 1 and isinstance(data.get(AS_TEXT), str)


def _recorded(result: object) -> object:
    """The node would round a long number, and after an error a later run would repeat the work."""
    try:
        refuse_rounded(result, "result")
    except ValueError:
        return {AS_TEXT: json.dumps(result)}
    return {AS_TEXT: json.dumps(result)} if _is_text(result) else result


def _check_result(name: str, result: object) -> None:
    """A later run gets the result as the node has stored it."""
    if not _is_plain_json(result):
        log.warning(
            "the result of the step `%s` is not plain JSON, so a resumed request gets other types: "
            "return only str, numbers, lists, and dicts with str keys",
            name,
        )


class Run:
    """A request that runs under its key. It is `handfast.run` in the scope or the environ."""

    end: End | None = None
    """Set it to say how the request ended, if its status does not."""

    def __init__(
        self, link: Link, rule: Rule, request: Request, key: str, grant: wire.KeyRun
    ) -> None:
        self._link, self._rule, self._request, self._key = link, rule, request, key
        self._scope: str = grant["scope"]
        self._path = f"/v1/keys/{escape(self._scope)}/{escape(key)}"
        self._owner: wire.RenewKey = {"owner": grant["owner"]}
        self._points = {point["name"]: point.get("data") for point in grant.get("points", [])}
        self._steps: set[str] = set()
        self._lease_ms: int = grant["lease_ms"]
        self._renewal = Renewal(
            link, f"{self._path}:renew", self._owner, self._lease_ms, time.monotonic()
        )
        self._on_success: Callable[[], None] | None = None
        self._unhandled_error: BaseException | None = None
        """The exception for which the application has had no handler."""
        self.attempt: int = grant["attempt"]
        """The number of this run. It is above 1 if an earlier one ended without a response."""

    def key(self, name: str) -> str:
        """A key for a call to another service, the same in every run of this request."""
        texts = b"".join(sized(text.encode()) for text in (self._scope, self._key, name))
        data = bytearray(hashlib.sha256(texts).digest()[:16])
        data[6], data[8] = data[6] & 0x0F | 0x80, data[8] & 0x3F | 0x80
        return str(uuid.UUID(bytes=bytes(data)))

    def step(self, name: str, work: Callable[[str], Any]) -> Any:
        """Runs `work(key)` and records its JSON result, or returns that of an earlier run."""
        return block(self._step(name, blocking(work)))

    async def step_async(self, name: str, work: Callable[[str], Awaitable[Any]]) -> Any:
        """As `step`, behind `AsgiMiddleware`."""
        return await self._step(name, work)

    async def _step(self, name: str, work: Callable[[str], Any]) -> Any:
        if name in self._steps:
            raise ValueError(f"there is already a step `{name}`: give each its own name")
        if name in self._points:
            self._steps.add(name)
            data: Any = self._points[name]
            return json.loads(data[AS_TEXT]) if _is_text(data) else data
        if self._renewal.is_refused:
            raise StepNotRecorded(f"another run has taken over before the step `{name}`")
        self._steps.add(name)
        try:
            result = await resolved(work(self.key(name)))
        except BaseException:
            self._steps.discard(name)
            raise
        _check_result(name, result)
        body: wire.CheckpointKey = {
            "owner": self._owner["owner"],
            "point": {"name": name, "data": _recorded(result)},
        }
        try:
            await self._link.json(
                "POST", f"{self._path}:checkpoint", body, patience=self._lease_ms / 1000
            )
        except (HandfastError, Unknown) as error:
            raise StepNotRecorded(f"the result of `{name}` is not recorded: {error}") from error
        return result

    def _response_to_unhandled(self) -> Response | None:
        """The response in place of a 500, if the request has failed for a reason that passes."""
        error = self._unhandled_error
        return self._response_to(error) if isinstance(error, retry_later.ERRORS) else None

    def _response_to(self, error: Exception) -> Response:
        """For `LockHeld` or `Busy`. A retry would repeat what the request has done before that."""
        rule = self._rule
        may_run_again = rule.if_unknown == "run" or retry_later.status_of(error) in rule.retry
        if may_run_again or self.end == "retry":
            return retry_later.response_to(error)
        self.end = self.end or "unknown"
        name = type(error).__name__
        log.error("the idempotency key `%s` ends as unknown, after %s: %s", self._key, name, error)
        return refusal(
            rule,
            "key_unknown",
            f"The request broke off with {name}, and may have done a part of its work. If running "
            'it again is safe, its service can allow that with the rule `if_unknown="run"`.',
        )

    async def complete(self, head: Response, body: bytes | None) -> Response | None:
        """Stores the response. Returns what the caller must get in its place, if anything.

        If the node is away, the caller gets the response all the same: it is true, and an error
        would make the caller send the request again.
        """
        if self._on_success and 200 <= head.status < 300:
            self._on_success()
        end = self.end or end_of(self._rule, self._request, head)
        if end in ("retry", "unknown"):
            await self._finish(end, None)
            return None
        first = result = await self._finish(end, stored(self._rule, head, body))
        if result == "refused":
            result = await self._finish(end, {"status": head.status, "omitted": True})
        if result == "superseded":
            detail = "The request has run, but its lease was over or its key was released. So "
            return refusal(self._rule, "key_running", detail + "its answer is not stored.")
        if first != "stored":
            log.error("the response for the idempotency key `%s` is not stored", self._key)
            head.headers.append(NOT_STORED)
        return None

    async def break_off(self) -> Response:
        """Ends a run that has no response. Returns what to tell the caller if `end` is no retry."""
        await self._finish("retry" if self.end == "retry" else "unknown", None)
        return refusal(self._rule, "key_unknown", "The request broke off while it was running.")

    async def _finish(self, end: End, response: wire.StoredResponse | None) -> str:
        body = present(**self._owner, end=end, response=response)
        return await self._link.io.shielded(self._report(body))

    async def _report(self, body: Mapping[str, Any]) -> str:
        try:
            result = await self._tell(body)
        finally:
            self._renewal.stop()
        if result == "away":
            # Otherwise the lease would end, and nobody would know what became of the request.
            self._link.io.spawn(self._keep_trying(body))
        return result

    async def _keep_trying(self, body: Mapping[str, Any]) -> None:
        backoff = Backoff(0.25, 5, KEEP_TRYING)
        while await backoff.wait(self._link.io) and await self._tell(body) == "away":
            pass

    async def _tell(self, body: Mapping[str, Any]) -> str:
        try:
            await self._link.json("POST", f"{self._path}:complete", body)
        except (HandfastError, Unknown) as error:
            if isinstance(error, ProblemError) and error.code in ("key_superseded", "key_ended"):
                return "superseded"
            return "away" if may_pass(error) else "refused"
        return "stored"
