"""One call: it is attempted until there is an answer, and repeated only where that is safe.

A call never forgets that an earlier attempt may have arrived, at whichever address.
"""

from __future__ import annotations

import copy
import enum
import functools
import math
import os
import ssl
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from dataclasses import dataclass
from os import PathLike
from pathlib import Path
from typing import Any
from urllib.parse import quote

import httpx

from .. import cancellation, json, wire
from .._io import AsyncIo, Backoff, BlockingIo, Fault, Flow, Io, ReceivedResponse, Request
from .._lean_http import LeanRequest
from ..errors import HandfastError, NotHandfast, Unknown, Unreachable, error_of
from . import test_mode
from .bearer_token import Token
from .outage import Outage

# After this time without an answer, the node is asked whether it runs at all.
SLOW = 0.5
PROBE_WITHIN = 1.5
# The least time between two probes of an address, however many calls wait for it.
PROBE_EVERY = 1.0

_KNOWN_DOWN = Fault("the node is known to be down, and the client has `fail_fast`", sent=False)

_parsed_url = functools.lru_cache(maxsize=64)(httpx.URL)


def escape(text: str) -> str:
    """Makes a name one segment of a path."""
    return text.replace(".", "%2E") if text in (".", "..") else quote(text, safe="")


def present(**fields: Any) -> dict[str, Any]:
    """The fields that are not `None`."""
    return {name: value for name, value in fields.items() if value is not None}


def millis(seconds: float | None) -> int | None:
    return None if seconds is None else round(seconds * 1000)


def wait_millis(seconds: float) -> int:
    """The rest of a wait. It is rounded up, so that the wait does not end early."""
    return math.ceil(seconds * 1000)


def addresses(urls: str) -> list[str]:
    """Checks a list of addresses with commas between them."""
    # Before any part is quoted in an error: a password may hold a comma.
    if "@" in urls:
        raise ValueError("an address holds no user or password: use `token`")
    host, slash, path = urls.partition("://")[2].partition("/")
    is_one = slash and "," not in host and "://" not in path
    bases = [url.strip().rstrip("/") for url in ([urls] if is_one else urls.split(","))]
    for base in bases:
        try:
            url = httpx.URL(base)
        except httpx.InvalidURL:
            url = httpx.URL()
        if url.scheme not in ("http", "https") or not url.host or url.query or url.fragment:
            raise ValueError(f"`{base}` is no address: use http://host:port or https://host")
    return bases


def tls(bases: list[str], ca_file: str | PathLike[str] | None) -> ssl.SSLContext:
    if ca_file is not None:
        return ssl.create_default_context(cafile=ca_file)
    if any(base.lower().startswith("https") for base in bases):
        return httpx.create_ssl_context()
    # Reading the public authorities is slow, and nothing here needs them.
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


@dataclass(frozen=True)
class Call:
    """The last attempt's result, and whether any attempt may have had an effect unseen."""

    last: ReceivedResponse | Fault
    may_have_acted: bool

    def problem(self) -> wire.Problem | None:
        return self.last.problem() if isinstance(self.last, ReceivedResponse) else None


@dataclass(frozen=True)
class Deferred:
    """Work of the start-up that a thread repeats until the node is up."""

    work: Callable[[Link], Flow[object]]
    ended: Future[None]

    @property
    def has_failed(self) -> bool:
        return self.ended.done() and not self.ended.cancelled() and bool(self.ended.exception())


class _Next(enum.Enum):
    ENOUGH = enum.auto()
    LATER = enum.auto()
    ELSEWHERE = enum.auto()
    LOST = enum.auto()


def _next(method: str, last: ReceivedResponse | Fault) -> _Next:
    if isinstance(last, Fault):
        return _Next.LOST if last.sent else _Next.ELSEWHERE
    if last.status < 500 and last.status not in (408, 429):
        return _Next.ENOUGH
    problem = last.problem()
    # Only a node's own answer proves that nothing happened. A 503 of a proxy does not.
    if problem is None:
        return _Next.ENOUGH if last.status == 429 else _Next.LOST
    code = problem["code"]
    # The node has tried for as long as the request allows.
    if code == "no_snapshot":
        return _Next.ENOUGH
    if last.status in (429, 503):
        return _Next.LATER if last.status == 429 or code == "busy" else _Next.ELSEWHERE
    if last.status == 500 and code not in ("not_written", "unknown"):
        would_come_again = method == "GET" and not problem.get("retryable")
        if would_come_again or code == "events_unreadable":
            return _Next.ENOUGH
    return _Next.LOST


class Link:
    """The way to a node and its standbys."""

    def __init__(self, io: Io, bases: list[str], token: str | Path | None, timeout: float) -> None:
        if not timeout >= 0:
            raise ValueError("`timeout` is a number of seconds, 0 or more")
        self.io = io
        self.bases = bases
        self.timeout = timeout
        self.at = 0
        self.set_options(literal_strings=None, start_without_node=True, fail_fast=False)
        # By the names that the log gives them.
        self.deferred: dict[str, Deferred] = {}
        self._outage = Outage(len(bases))
        self.ca_file: str | None = None
        # How the token's gids must begin; empty until the node has refused one.
        self.gid_prefix = ""
        self._headers = {"user-agent": "handfast-python/0.6.0"}
        self._token = None if token is None else Token(token)
        self._probed = [float("-inf")] * len(bases)
        self._silences = [0] * len(bases)

    def set_options(
        self, literal_strings: bool | None, start_without_node: bool, fail_fast: bool
    ) -> None:
        self.literal_strings = literal_strings is None or literal_strings
        # A definition often comes from a file, whose strings are templates.
        self.literal_strings_in_definitions = bool(literal_strings)
        self.start_without_node = start_without_node
        self.fail_fast = fail_fast

    @property
    def has_token(self) -> bool:
        return self._token is not None

    @property
    def is_failing_fast(self) -> bool:
        return self.fail_fast and self._outage.is_known

    def blocking_copy(self) -> Link:
        """The same way, with connections of its own that any thread can use."""
        link = copy.copy(self)
        link.io = BlockingIo(self.io.tls)
        return link

    async def json(self, method: str, path: str, body: Any = None, **options: Any) -> Any:
        """Makes a `call`, and returns the JSON of its success."""
        return self.parsed(await self.call(method, path, body, **options), method)

    def parsed(self, call: Call, method: str = "POST") -> Any:
        """The JSON of a success; `None` if it has no body. Raises the `error` otherwise."""
        last = call.last
        if isinstance(last, Fault) or not 200 <= last.status < 300:
            raise self.error(call)
        try:
            return json.loads(last.body) if last.body else None
        except ValueError as error:
            kind = NotHandfast if method == "GET" else Unknown
            raise kind(f"the answer of {','.join(self.bases)} is not JSON: {error}") from None

    def error(self, call: Call) -> HandfastError | Unknown:
        """What a call without success means."""
        last, url = call.last, ",".join(self.bases)
        if isinstance(last, Fault):
            kind = Unknown if call.may_have_acted else Unreachable
            return kind(f"no answer from {url}: {last.why}")
        problem = last.problem()
        error: HandfastError
        if problem is None:
            error = NotHandfast(f"{url} is not a Handfast node: HTTP status {last.status}")
        else:
            error = error_of(problem, last.status)
        # That nothing has happened is true only of the last attempt.
        says_nothing = problem is None or last.status in (401, 403, 408, 429) or last.status >= 500
        return Unknown(str(error)) if call.may_have_acted and says_nothing else error

    async def call(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        query: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        node_wait_seconds: float = 0,
        patience: float | None = None,
        attempt: float | None = None,
        once: bool = False,
        reads: bool = False,
        lean: bool = False,
        may_fail_fast: bool | None = None,
    ) -> Call:
        """Attempts a request until it is answered, or `patience` is over (0: one round).

        Up to `node_wait_seconds`, which the node itself may need, do not count. With `once`, the
        request is sent again only while it is certain that no node has acted on it. With `reads`,
        it changes nothing, so that a lost answer leaves nothing unknown. A `body` that is a
        function is called for each attempt. With `lean`, it goes through `_lean_http`.

        `may_fail_fast` says whether the client's `fail_fast` applies. By default it does not to a
        call with its own `patience`, such as a poll, a renewal or a wait for an outcome.
        """
        if may_fail_fast is None:
            may_fail_fast = patience is None
        # The test mode must raise its own error.
        fails_fast = may_fail_fast and self.fail_fast and not test_mode.active
        if fails_fast and not self._outage.admit_call():
            return Call(_KNOWN_DOWN, may_have_acted=False)
        patience = self.timeout if patience is None else patience
        if attempt is None:
            attempt = min(max(self.timeout, 1), 10)
        attempt += node_wait_seconds
        fixed = None if callable(body) else self.encoded(body)
        backoff = self._retry_backoff(patience)
        at, within, arrived, failed = self.at, attempt, False, list[str]()
        while True:
            content = self.encoded(body()) if callable(body) else fixed
            request = self.request(
                at, method, path, content, query=query, headers=headers, lean=lean
            )
            sent = time.monotonic()
            last = await self._unless_silent(at, request, within)
            self._outage.note(at, last)
            waited = min(node_wait_seconds, time.monotonic() - sent) if patience else 0
            node_wait_seconds -= backoff.extend(waited)
            then = _next(method, last)
            arrived |= then is _Next.LOST
            moves = then in (_Next.ELSEWHERE, _Next.LOST)
            why = last.why if isinstance(last, Fault) else f"HTTP status {last.status}"
            failed.append(f"{self.bases[at]}: {why}")
            if moves:
                at = self.leave(at)
            else:
                self.at = at
            if then is _Next.ENOUGH or (arrived and once):
                break
            is_round_over = not moves or len(failed) == len(self.bases)
            if fails_fast and is_round_over and not arrived and self._outage.is_known:
                break
            # A standby does not know when another node will be back.
            is_asked = then is _Next.LATER or (len(self.bases) == 1 and then is not _Next.LOST)
            asked = last.retry_after() if is_asked and isinstance(last, ReceivedResponse) else None
            if is_round_over and not await backoff.wait(self.io, asked or None):
                break
            if patience and not backoff.left():
                break
            # An attempt without time would turn a certain refusal into an unknown result.
            if patience:
                within = min(attempt, max(node_wait_seconds + backoff.left(), 1))
            if is_round_over:
                failed = []
        if isinstance(last, Fault) and len(self.bases) > 1:
            last = Fault("; ".join(failed), last.sent)
        return Call(last, arrived and method != "GET" and not reads)

    def _retry_backoff(self, patience: float) -> Backoff:
        backoff = Backoff(0.05, 1, patience)
        # A task is cancelled by asyncio, which spares what is shielded.
        if isinstance(self.io, BlockingIo):
            backoff.ends_with = cancellation._pending()
        return backoff

    def headers(self, extra: Mapping[str, str] | None) -> dict[str, str]:
        sent = {**self._headers, **(extra or {})}
        if self._token:
            sent.setdefault("authorization", self._token.header())
        return sent

    @staticmethod
    def encoded(body: Any) -> bytes | None:
        return body if body is None or isinstance(body, bytes) else json.dumps(body).encode()

    def request(
        self,
        at: int,
        method: str,
        path: str,
        content: bytes | None = None,
        *,
        query: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        lean: bool = False,
    ) -> Request:
        """A request for the address with the index `at`."""
        if test_mode.active:
            raise test_mode.needs_node(f"`{method} {path}`")
        sent = self.headers(headers)
        if content is not None:
            sent.setdefault("content-type", "application/json")
        params = present(**query) if query else None
        if lean:
            path += f"?{httpx.QueryParams(params)}" if params else ""
            return LeanRequest.of(method, self.bases[at], path, sent, content or b"")
        url = _parsed_url(self.bases[at] + path)
        return httpx.Request(method, url, params=params, headers=sent, content=content)

    def leave(self, at: int) -> int:
        """The address after one that failed. Calls that fail together move on only once."""
        following = (at + 1) % len(self.bases)
        if self.at == at:
            self.at = following
        return following

    async def _unless_silent(
        self, at: int, request: Request, within: float
    ) -> ReceivedResponse | Fault:
        """A paused process closes no connection, and looks like a node that waits for a lock."""
        if len(self.bases) == 1:
            return await self.io.exchange(request, within)
        job = self.io.spawn(self.io.exchange(request, within))
        try:
            if await self.io.ended(job, SLOW):
                return job.result()
            silences = self._silences[at]
            while silences == self._silences[at]:
                if time.monotonic() >= self._probed[at] + PROBE_EVERY:
                    self._probed[at] = time.monotonic()
                    self.io.spawn(self._probe(at))
                if await self.io.ended(job, 0.1):
                    return job.result()
            return Fault("the node does not even answer `/healthz`")
        finally:
            job.cancel()

    async def _probe(self, at: int) -> None:
        answer = await self.io.exchange(self.request(at, "GET", "/healthz"), PROBE_WITHIN)
        if isinstance(answer, Fault):
            self.leave(at)
            self._silences[at] += 1


def link_to(
    io: type[BlockingIo | AsyncIo],
    url: str | None,
    token: str | Path | None,
    ca_file: str | PathLike[str] | None,
    timeout: float,
) -> Link:
    # The token of the environment goes only to the address of the environment.
    if url is None:
        variable = os.environ.get
        url = variable("HANDFAST_SERVER") or "http://127.0.0.1:7400"
        ca_file = ca_file or variable("HANDFAST_CA_FILE") or None
        if token is None:
            file = variable("HANDFAST_TOKEN_FILE")
            token = Path(file) if file else variable("HANDFAST_TOKEN") or None
    bases = addresses(url)
    link = Link(io(tls(bases, ca_file)), bases, token, timeout)
    link.ca_file = None if ca_file is None else os.path.abspath(ca_file)
    return link
