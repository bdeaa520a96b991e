"""A request, from its arrival until it runs. ASGI and WSGI share this."""

from __future__ import annotations

import re
import threading
import time
import uuid
from collections.abc import Callable, Mapping, Sequence
from typing import Any
from urllib.parse import unquote

from .. import wire
from .._call import BadCall, idempotency_key
from .._http import Request, Response
from .._io import Backoff
from .._link.lease_renewal import may_pass
from .._link.node_calls import Link, escape, present, wait_millis
from ..errors import BadRequest, HandfastError, ProblemError, Unknown
from ._answers import accepted, refusal, replayed
from ._callers import caller_fields, guest_part, with_callers
from ._fingerprint import fingerprint, of_route
from ._rule import Rule
from ._run import KEEP_TRYING, Run, log
from ._unhandled import watch_frameworks
from ._user import user_id

_SAFE = ("GET", "HEAD", "OPTIONS", "TRACE", "CONNECT")
_POLLED = re.compile(r"/\.handfast/keys/([^/]+)/([A-Z]+)(/.*)")
# Some proxies cut requests after a minute or sooner.
_WAIT_MAX = 25.0
# Most begins without an answer that are followed up at once. Each may be a thread.
_LOST_MAX = 256
_DETAILS = {
    "key_running": "A request with the same key is being processed.",
    "key_unknown": "An earlier run of this request broke off.",
    "no_such_key": "It was never sent, it may be tried again, or its answer has expired.",
    "keys_away": "Their store does not answer. The request did not run.",
}


def _refuse(rule: Rule, code: str) -> Response:
    return refusal(rule, code, _DETAILS[code])


def too_long(rule: Rule) -> Response:
    detail = f"The body of a request with a key has at most {rule.request_bytes_max} bytes."
    return refusal(rule, "body_too_long", detail)


def broken(rule: Rule) -> Response:
    return refusal(rule, "body_broken", "The body broke off. The request did not run.")


class Keys:
    """The keys of one service at a node."""

    def __init__(
        self,
        link: Link,
        service: str,
        rules: Sequence[Rule],
        *,
        user: Callable[[Any], object] | None,
        caller: Sequence[str] | None,
        exempt: Sequence[str],
        handle_errors: bool,
    ) -> None:
        if not re.fullmatch(r"[!-~]{1,200}", service):
            raise ValueError("`service` must be 1 to 200 of visible ASCII, without spaces")
        for at, rule in enumerate(rules):
            for earlier in rules[:at]:
                rule.check_after(earlier)
        self._link, self._service = link, service
        self._rules = with_callers(rules, caller, has_user=user is not None)
        if isinstance(exempt, str) or not all(exempt):
            raise ValueError('`exempt` is a list of routes: write `exempt=["POST /login"]`')
        self._user, self._exempt = user, [Rule(route=route) for route in exempt]
        self._lost: set[str] = set()
        # The first warning takes it for good.
        self._no_user_warning = threading.Lock()
        self.handles_errors = handle_errors
        if self.handles_errors:
            watch_frameworks()

    def _rule(self, method: str, path: str) -> Rule:
        return next(rule for rule in self._rules if rule.applies(method, path))

    def _path(self, key: str) -> str:
        return f"/v1/keys/{escape(self._service)}/{escape(key)}:begin"

    def _warn_of_no_user(self) -> None:
        if self._no_user_warning.acquire(blocking=False):
            log.warning(
                "`user` has returned no id for a successful request with an Authorization header. "
                "So the headers identify this caller, and a retry with a renewed token runs again. "
                "If the idempotency middleware runs before the authentication, `user` must "
                "authenticate the request itself"
            )

    async def way(self, head: Request, environ_or_scope: Any) -> Rule | Response | None:
        """The rule under which a request runs once, or its response. `None` lets it pass."""
        if head.method in ("GET", "HEAD") and (polled := _POLLED.fullmatch(head.path)):
            return await self._poll(
                head, environ_or_scope, unquote(polled[1]), polled[2], polled[3]
            )
        if head.method in _SAFE or any(one.applies(head.method, head.path) for one in self._exempt):
            return None
        rule = self._rule(head.method, head.path)
        if head.values(rule.key_header.lower()):
            return rule
        if not rule.key_required:
            return None
        detail = f"This operation is idempotent and it requires correct usage of {rule.key_header}."
        return refusal(rule, "key_missing", detail)

    async def begin(
        self, rule: Rule, request: Request, environ_or_scope: Any
    ) -> Run | Response | None:
        """The run of a request, or its response. `None` lets it run without the node."""
        try:
            key = idempotency_key(request.headers, rule.key_header.lower())
        except BadCall as bad:
            return refusal(rule, "key_invalid", str(bad))
        id = await user_id(self._user, environ_or_scope)
        who = caller_fields(rule, request, id)
        if "caller" not in who and rule.caller_required:
            detail = f"The request has none of these: {', '.join(rule.caller or ())}."
            return refusal(rule, "caller_missing", detail)
        parts, is_whole = fingerprint(rule, request)
        begin = present(
            fingerprint=parts | guest_part(rule, who),
            **who,
            lease_ms=rule.lease_ms,
            retain_ms=rule.retain_ms,
            if_unknown=rule.if_unknown,
            request=uuid.uuid4().hex,
        )
        try:
            begun = await self._ask(key, begin, rule.wait_ms / 1000)
        except BadRequest as error:
            if error.code == "key_running" and rule.if_running == "accept":
                return accepted(f"/.handfast/keys/{escape(key)}/{request.method}{request.path}")
            return _refused(rule, error, is_whole)
        except (HandfastError, Unknown) as error:
            log.warning("idempotency keys are not available: %s", error)
            # A node that answers that it is busy may have recorded an earlier part of the wait.
            if isinstance(error, Unknown | ProblemError) and may_pass(error):
                self._follow_up(key, begin)
            return None if rule.run_without_store else _refuse(rule, "keys_away")
        if begun["state"] == "done":
            return replayed(rule, begun)
        run = Run(self._link, rule, request, key, begun)
        if self._user and id is None and request.values("authorization"):
            # Only a success shows that the credentials were valid.
            run._on_success = self._warn_of_no_user
        return run

    async def _ask(self, key: str, begin: Mapping[str, Any], wait: float = 0) -> Any:
        # The first request does not wait, so that a node that is away is noticed in time.
        end, wait = time.monotonic() + wait, 0
        while True:
            body = present(**begin, wait_ms=wait_millis(wait) or None)
            try:
                return await self._link.json("POST", self._path(key), body, node_wait_seconds=wait)
            except BadRequest as error:
                was_last = 0 < wait < _WAIT_MAX
                wait = min(end - time.monotonic(), _WAIT_MAX)
                if error.code != "key_running" or was_last or wait <= 0:
                    raise

    async def _poll(
        self, head: Request, environ_or_scope: Any, key: str, method: str, path: str
    ) -> Response:
        rule = self._rule(method, path)
        # Nobody was given this address. It must not show answers to who only knows their keys.
        if rule.if_running != "accept":
            return _refuse(rule, "no_such_key")
        who = caller_fields(rule, head, await user_id(self._user, environ_or_scope))
        parts = of_route(method, path) | guest_part(rule, who, is_look=True)
        look = present(fingerprint=parts, look=True, **who)
        try:
            return replayed(rule, await self._ask(key, look))
        except (HandfastError, Unknown) as error:
            code = error.code if isinstance(error, ProblemError) else ""
            if code == "key_running":
                return accepted(head.path)
            if code != "key_unknown":
                code = "keys_away" if may_pass(error) else "no_such_key"
            return _refuse(rule, code)

    def _follow_up(self, key: str, begin: Mapping[str, Any]) -> None:
        """Ends a run that nobody works on. At the end of its lease it would count as unknown."""

        async def follow_up() -> None:
            backoff = Backoff(0.25, 0.25, KEEP_TRYING)
            try:
                while not await self._give_back(key, begin) and await backoff.wait(self._link.io):
                    pass
            finally:
                self._lost.discard(begin["request"])

        if len(self._lost) < _LOST_MAX:
            self._lost.add(begin["request"])
            self._link.io.spawn(follow_up())

    async def _give_back(self, key: str, begin: Mapping[str, Any]) -> bool:
        again = {**begin, "if_unknown": "refuse"}
        try:
            try:
                # The look comes first, so that a begin that never arrived creates no key.
                await self._ask(key, {**again, "look": True})
                return True
            except BadRequest as error:
                if error.code != "key_running":
                    return True
            # The name of the begin gets its own run, and no other.
            run = await self._ask(key, again)
            if run["state"] == "running":
                path = f"/v1/keys/{escape(run['scope'])}/{escape(key)}:complete"
                end: wire.CompleteKey = {"owner": run["owner"], "end": "retry"}
                await self._link.json("POST", path, end)
        except (HandfastError, Unknown) as error:
            return isinstance(error, BadRequest) or not may_pass(error)
        return True


def _refused(rule: Rule, error: BadRequest, is_whole: bool) -> Response:
    if error.code in _DETAILS:
        return _refuse(rule, error.code)
    if error.code != "key_reused":
        return refusal(rule, "keys_refused", f"{error.detail}. The request did not run.")
    parts = list(error.problem.get("differs", []))
    if is_whole:
        # Its fields were not compared, so they are not named.
        parts = [*dict.fromkeys("body" if part.startswith("body /") else part for part in parts)]
    detail = f"The key was used for a request with another {', '.join(parts)}."
    return refusal(rule, "key_reused", detail, differs=parts)
