"""Responses as they are stored and repeated, and the refusals that take their place."""

from __future__ import annotations

import base64
import re
from email.utils import formatdate
from typing import Any, Literal
from urllib.parse import urlsplit

from .. import json, wire
from .._http import Request, Response, problem
from ._rule import Rule, segments

End = Literal["done", "failed", "retry", "unknown"]

NOT_STORED = ("idempotency-stored", "false")
# After these the request may be tried again: it was refused before it had an effect.
_RETRY = {308, 400, 401, 403, 405, 406, 408, 409, 411, 413, 414, 415}
_RETRY |= {421, 422, 423, 425, 426, 428, 429, 431}
_OF_CONNECTION = re.compile(
    "connection|keep-alive|proxy-connection|te|trailer|transfer-encoding|upgrade|content-length"
    "|date|proxy-authenticate"
)
_SECRET = re.compile(
    "(x-)?((access|amz-security|api|auth|csrf|id|refresh|session|subject|xsrf)-token|api-?key"
    "|(proxy-)?(authentication-info|authorization)|(set-)?cookie)"
)
# The end of the year 9999, after which there are no HTTP dates.
_LAST_DATE = 253_402_300_799

_SAME_KEY = "Send the same request again, with the same key."
_ASK = "Find out whether it was done before you send it with a new key."
_REFUSALS = {
    "key_missing": (400, "{} is missing", "Send the header {} with a new UUID for each request."),
    "key_invalid": (400, "{} is invalid", "Use a UUID, with or without quotes."),
    "keys_refused": (500, "The store refuses the request", "Tell its operator."),
    "caller_missing": (400, "The caller is not known", "Say who sends it."),
    "body_too_long": (413, "The body is too long", "Send less, or ask for a higher limit."),
    "body_broken": (400, "The body is not complete", _SAME_KEY),
    "key_reused": (
        422,
        "{} is already used",
        "Send it with a new key, unless it repeats an earlier request.",
    ),
    "key_running": (
        409,
        "A request is outstanding for this {}",
        "Send it again after the time in Retry-After.",
    ),
    "key_unknown": (500, "It is not known whether the request was done", _ASK),
    "no_such_key": (404, "There is no such request", _SAME_KEY),
    "answer_omitted": (410, "The answer was not stored", "Read the result in another way."),
    "keys_away": (503, "Idempotency keys are not available", _SAME_KEY),
}


def refusal(rule: Rule, code: str, detail: str, **more: Any) -> Response:
    status, title, cure = _REFUSALS[code]
    retryable = code in ("body_broken", "key_running", "keys_away")
    more.update(type=rule.docs or "about:blank", retryable=retryable)
    name = rule.key_header
    response = problem(status, code, title.format(name), detail, cure.format(name), **more)
    response.headers.append(("content-language", "en"))
    if retryable:
        response.headers.append(("retry-after", "1"))
    if rule.docs:
        response.headers.append(("link", f'<{rule.docs}>; rel="describedby"; type="text/html"'))
    return response


def accepted(address: str) -> Response:
    headers = [("content-type", "application/json"), ("retry-after", "1"), ("location", address)]
    return Response(202, headers, json.dumps({"state": "running", "answer_at": address}).encode())


def end_of(rule: Rule, request: Request, head: Response) -> End:
    """What a response says about its request."""
    status = head.status
    may_be_retried = status in _RETRY or (status == 307 and _is_respelt(request, head))
    if status in rule.retry or (may_be_retried and status not in rule.keep):
        return "retry"
    return "done" if status < 400 else "failed"


def _is_respelt(request: Request, head: Response) -> bool:
    """Routers redirect to the same path with other slashes before any work."""
    locations = [value for name, value in head.headers if name.lower() == "location"]
    if not locations:
        return False
    to = urlsplit(locations[0])
    return (segments(to.path.lower()), to.query) == (segments(request.path.lower()), request.query)


def stored(rule: Rule, head: Response, body: bytes | None) -> wire.StoredResponse:
    """A response for the node; without `body` if that is too large."""
    values: dict[str, list[str]] = {}
    for name, value in head.headers:
        values.setdefault(name.lower(), []).append(value)
    named = [*",".join(values.get("connection", [])).split(","), *rule.secret_headers]
    left_out = {name.strip().lower() for name in named}
    headers = {
        name: text
        for name, each in values.items()
        if not (name in left_out or _OF_CONNECTION.fullmatch(name) or _SECRET.fullmatch(name))
        and (text := _text(", ".join(each).encode("latin-1", "replace"))) is not None
    }
    response: wire.StoredResponse = {"status": head.status, "headers": headers}
    if body is None:
        return {**response, "omitted": True}
    if (text := _text(body)) is not None:
        return {**response, "body": text}
    return {**response, "body": base64.b64encode(body).decode(), "base64": True}


def _text(data: bytes) -> str | None:
    try:
        return data.decode()
    except UnicodeDecodeError:
        return None


def replayed(rule: Rule, replay: wire.KeyReplay) -> Response:
    kept = replay["response"]
    if kept.get("omitted"):
        detail = f"The request has run, with status {kept['status']}. Its answer was too large."
        response = refusal(rule, "answer_omitted", detail)
    else:
        text = kept.get("body", "")
        body = base64.b64decode(text) if kept.get("base64") else text.encode()
        headers = [(n, v.encode().decode("latin-1")) for n, v in kept.get("headers", {}).items()]
        response = Response(kept["status"], [*headers, ("idempotency-replayed", "true")], body)
    expires = formatdate(min(replay["expires_at_ms"] // 1000, _LAST_DATE), usegmt=True)
    response.headers.append(("idempotency-expires", expires))
    return response


def with_length(response: Response) -> list[tuple[str, str]]:
    """The headers of a complete response."""
    has_length = any(name.lower() == "content-length" for name, _ in response.headers)
    if has_length or response.status in (204, 304):
        return response.headers
    return [*response.headers, ("content-length", str(len(response.body)))]
