"""The account of a block's calls to other services: it commits only if each one has joined."""

from __future__ import annotations

import contextlib
import http.client
import re
import threading
import urllib.error
import warnings
from typing import Any

from .. import wire
from .join_headers import CALL_BYTES_MAX, JOIN, JOINED, JOINED_CALL, NO_BRANCHES, by_name


class Calls:
    """The calls of one block, and the branches that they have reported.

    The branches of a response name its call. Without them, the request does if the response keeps
    it, as in httpx, requests and aiohttp, or else `Handfast-Joined-Call`. With none of these, the
    response counts for any one earlier call.
    """

    def __init__(self, ticket: str, prefix: str) -> None:
        self.reported: set[str] = set()
        self._ticket, self._prefix = ticket, prefix
        self._call_of_branch = re.compile(f"{re.escape(prefix)}[0-9]+(?=[:.]|$)")
        self._lock = threading.Lock()
        self._names: list[str] = []
        self._methods: dict[str, str | None] = {}
        self._joined: set[str] = set()
        # For each `none` of an unknown call, how many calls there were when it came.
        self._unnamed: list[int] = []
        # The headers of all responses, by `id`. They are kept so that no other object gets it.
        self._seen: dict[int, object] = {}
        self._failure: str | None = None

    @property
    def has_response(self) -> bool:
        return bool(self._seen)

    def next(self, method: str | None = None) -> tuple[str, str]:
        """The name of a new call, and its `Handfast-Join`."""
        with self._lock:
            name = f"{self._prefix}{len(self._names) + 1}"
            if len(name) > CALL_BYTES_MAX:
                cure = "call from an outer service"
                raise ValueError(f"the call `{name}` is nested too deeply: {cure}")
            self._names.append(name)
            self._methods[name] = method
        return name, f"{self._ticket}/{name}"

    def note(self, response: Any) -> str | None:
        """Returns the name of the call, if it has added branches."""
        headers = getattr(response, "headers", response)
        if not (hasattr(headers, "items") or isinstance(headers, (list, tuple))):
            kind = type(response).__name__
            raise TypeError(f"`tx.joined` takes a response or its headers, but got a {kind}")
        status = getattr(response, "status_code", None) or getattr(response, "status", 200)
        received = by_name(headers)
        value = received.get(JOINED.lower(), "")
        names = {name.strip() for name in value.split(",")} - {""}
        if not names and 200 <= status < 300:
            raise RuntimeError(
                f"the response lacks `{JOINED}`, so the service may have committed by itself: "
                "let its route join the transaction, and let proxies pass both headers"
            )
        if names and _is_get_of_urllib(response):
            self._check_get(names | {received.get(JOINED_CALL.lower(), "")})
        call, branches = self._call_of_request(response), names - {NO_BRANCHES}
        with self._lock:
            if id(headers) in self._seen:
                return None
            self._seen[id(headers)] = headers
            if _has_become_get(response):
                self._failure = self._failure or "a redirect has turned a call into a GET"
            if branches:
                return self._note_branches(status, branches)
            # A redirect or a server's error is not the handler's own response.
            if not names or status // 100 not in (2, 4):
                self._note_not_joined(status, call)
            elif call:
                self._joined.add(call)
            elif named := self._call_of_branch.match(received.get(JOINED_CALL.lower(), "")):
                self._joined.add(named[0])
            else:
                self._unnamed.append(len(self._names))
        return None

    def _check_get(self, names: set[str]) -> None:
        """Judges the response to a GET by the method that was given for its call."""
        with self._lock:
            calls = [found[0] for one in names if (found := self._call_of_branch.match(one))]
            methods = {self._methods.get(call) for call in calls or self._waiting()}
            if methods and not methods & {None, "GET"}:
                self._failure = self._failure or "a redirect has turned a call into a GET"
                return
        if methods - {"GET"}:
            # A refusal would also stop the programs that mean to send a GET.
            warnings.warn(
                "urllib does not show whether a redirect has turned this call into a GET: "
                'name the method that you send, as in `tx.headers("POST")`',
                RuntimeWarning,
                stacklevel=3,
            )

    def _call_of_request(self, response: Any) -> str | None:
        value = None
        # httpx raises for a response that was made without a request.
        with contextlib.suppress(AttributeError, RuntimeError):
            request = getattr(response, "request_info", None) or response.request
            value = by_name(request.headers).get(JOIN.lower())
        if value is None:
            return None
        ticket, _, call = value.rpartition("/")
        if ticket != self._ticket:
            self._failure = self._failure or "a call was made with the headers of another block"
        return call

    def _note_branches(self, status: int, branches: set[str]) -> str:
        calls = {found[0] for one in branches if (found := self._call_of_branch.match(one))}
        call = min(calls or branches)
        if status >= 400:
            self._failure = self._failure or f"the call `{call}` has joined, but got {status}"
        else:
            self.reported |= branches
            self._joined |= calls
        return call

    def _note_not_joined(self, status: int, call: str | None) -> None:
        """A repeat can still join, if the call has not joined before."""
        waiting = self._waiting()
        can_repeat = call not in self._joined if call else bool(waiting)
        # 409 may mean that the headers were used twice, and that only the other request has run.
        if status == 409 or not can_repeat:
            which = f"the call `{call}`" if call else "a call"
            self._failure = self._failure or f"{which} got {status} without `{JOINED}`"

    def _waiting(self) -> list[str]:
        waiting = [at for at, name in enumerate(self._names) if name not in self._joined]
        for count in self._unnamed:
            if earlier := [at for at in waiting if at < count]:
                waiting.remove(earlier[-1])
        return [self._names[at] for at in waiting]

    def missing(self) -> str | None:
        """Why the block must not commit. It holds nothing secret."""
        with self._lock:
            if self._failure is None and (waiting := self._waiting()):
                return f"the call `{waiting[0]}` has no response with `{JOINED}`"
            return self._failure

    def mark_unreported(self, seen: wire.Transaction, sent_reason: str) -> None:
        """Gives the abort for a call the code that `:commit` has for a branch without a report."""
        reason = seen.get("reason")
        # The node adds who has asked. With another reason, a service or the node was first.
        if reason is None or not reason["message"].startswith(sent_reason):
            return
        for view in seen.get("branches", []):
            if "joined_by" in view and view["name"] not in self.reported:
                reason["code"], reason["retryable"] = "unreported_branch", True
                reason["branch"] = view["name"]
                return


def _is_get_of_urllib(response: Any) -> bool:
    """It keeps only the last method. `http.client` follows no redirect, and sets no `url`."""
    if isinstance(response, urllib.error.HTTPError):
        response = response.fp
    is_urllib = isinstance(response, http.client.HTTPResponse) and hasattr(response, "url")
    return is_urllib and getattr(response, "_method", None) == "GET"


def _has_become_get(response: Any) -> bool:
    """After a 301, 302 or 303, a GET takes the place of a POST, and does not do its work."""

    def method(one: Any) -> object:
        return (getattr(one, "request_info", None) or one.request).method

    return any(
        (getattr(earlier, "status_code", None) or earlier.status) in (301, 302, 303)
        and method(earlier) != method(response)
        for earlier in getattr(response, "history", None) or ()
    )


class CallNotJoined(RuntimeError):
    """A block has ended without the work of one of its calls."""

    def __init__(self, why: str) -> None:
        super().__init__(
            f"{why}, so the transaction aborts: take new headers for each call, wait for it inside "
            "the block, pass each response to `tx.joined`, and after a failure retry the block"
        )
        self.why = why
