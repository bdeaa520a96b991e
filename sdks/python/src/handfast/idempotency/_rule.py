"""Which requests need a key, and what makes two of them the same."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Literal, NoReturn
from urllib.parse import unquote

_METHODS = re.compile(
    "POST|PUT|PATCH|DELETE|COPY|MOVE|LINK|UNLINK|LOCK|UNLOCK|MERGE|MKCOL|PROPPATCH|PURGE"
)
_HEADER = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_COOKIE = re.compile(r"cookie:[^\s=;,]+")
_PARTS_MAX, _NAME_BYTES_MAX = 24, 150
_ANY, _REST = "{}", "{*}"


@dataclass(frozen=True, kw_only=True)
class Rule:
    """How requests with a key are treated. docs/reference/idempotency.md explains each field."""

    route: str = ""
    """Such as `POST /payments/{id}` or `/files/{*path}`. Empty: all requests."""
    key_required: bool = False
    key_header: str = "Idempotency-Key"
    caller: Sequence[str] | None = None
    """The headers that tell who sends a request. `cookie:session` is one cookie.

    With `["nobody"]`, all callers share one set of keys. Default: the middleware's `caller`.
    """
    caller_required: bool = False
    headers: Sequence[str] = ()
    """Headers that a repeated request must have with the same values."""
    fields: Sequence[str] = ()
    """JSON pointers to the fields of the body that are compared. Default: all."""
    wait_ms: int = 30_000
    if_running: Literal["refuse", "accept"] = "refuse"
    if_unknown: Literal["refuse", "run"] = "refuse"
    run_without_store: bool = False
    keep: Sequence[int] = ()
    retry: Sequence[int] = ()
    secret_headers: Sequence[str] = ()
    retain_ms: int | None = None
    lease_ms: int | None = None
    request_bytes_max: int = 2 << 20
    response_bytes_max: int = 1 << 20
    docs: str = ""

    def __post_init__(self) -> None:
        _ = self._route
        for field in ("caller", "headers", "fields", "secret_headers"):
            if isinstance(getattr(self, field), str):
                self._bad(field, "it is a string; give a list")
        for field, names in [
            ("key_header", [self.key_header]),
            ("caller", [name for name in self.caller or () if not _COOKIE.fullmatch(name)]),
            ("headers", self.headers),
            ("secret_headers", self.secret_headers),
        ]:
            for name in names:
                if not _HEADER.fullmatch(name):
                    self._bad(field, f"`{name}` is not the name of a header")
        if not all(pointer.startswith("/") for pointer in self.fields):
            self._bad("fields", "each must begin with `/`")
        names = [*self.headers, *self.fields]
        if len(names) > _PARTS_MAX or any(len(n.encode()) > _NAME_BYTES_MAX for n in names):
            self._bad(
                "fields", f"with `headers`, {_PARTS_MAX} names of {_NAME_BYTES_MAX} bytes fit"
            )
        statuses = [*set(self.keep), *set(self.retry)]
        if len(set(statuses)) < len(statuses) or not all(200 <= s < 600 for s in statuses):
            self._bad("retry", "it and `keep` must have different statuses from 200 to 599")
        if self.caller is not None and not self.caller:
            self._bad("caller", 'it is empty; name headers, or write `["nobody"]`')
        if self._is_for_nobody and len(self.caller or ()) > 1:
            self._bad("caller", "it has both `nobody` and headers; remove one or the other")
        if self.if_running not in ("refuse", "accept"):
            self._bad("if_running", "it must be `refuse` or `accept`")
        if self.if_unknown not in ("refuse", "run"):
            self._bad("if_unknown", "it must be `refuse` or `run`")

    @property
    def _is_for_nobody(self) -> bool:
        return any(name.lower() == "nobody" for name in self.caller or ())

    def _bad(self, field: str, why: str) -> NoReturn:
        raise ValueError(f"the rule for `{self.route or 'all routes'}`: `{field}` is wrong: {why}")

    @cached_property
    def _route(self) -> tuple[str, list[str] | None]:
        method, _, path = self.route.partition(" ")
        if self.route.startswith("/"):
            method, path = "", self.route
        if method and not _METHODS.fullmatch(method):
            self._bad("route", f"`{method}` is not a method that changes something, such as POST")
        if not (path := path.strip()):
            return method, None
        if not path.startswith("/"):
            self._bad("route", f"`{path}` does not begin with `/`")
        parts = [self._part(text) for text in segments(path)]
        if _REST in parts[:-1]:
            self._bad("route", "nothing can follow `{*…}`")
        return method, parts

    def _part(self, text: str) -> str:
        if text.startswith("{") and text.endswith("}"):
            return _REST if text[1] == "*" else _ANY
        if re.search(r"^:|[{}?#*<>]", text):
            self._bad("route", f"`{text}` is no pattern here: write `{{id}}` or `{{*rest}}`")
        return unquote(text).lower()

    def applies(self, method: str, path: str) -> bool:
        """Many services take `/pay/`, `//pay`, `/Pay` and `/p%61y` for `/pay`, so a rule does."""
        only, parts = self._route
        if only not in ("", method):
            return False
        # Python's routers see the decoded path, in which `%2F` is a slash.
        given = segments(unquote(path).lower()) + [""] * path.endswith("/")
        return parts is None or _covers(parts, given) or _covers(parts, [*filter(None, given)])

    def check_after(self, earlier: Rule) -> None:
        """Checks that an earlier rule leaves some requests to this one."""
        (method, parts), (own_method, own) = earlier._route, self._route
        if method in ("", own_method) and (
            parts is None or (own is not None and _covers(parts, own))
        ):
            self._bad("route", "it never applies, because an earlier rule does; change the order")


def segments(path: str) -> list[str]:
    """The parts of a path, however many slashes are around them."""
    return [segment for segment in path.split("/") if segment]


def _covers(parts: list[str], given: list[str]) -> bool:
    for at, part in enumerate(parts):
        if at == len(given):
            return False
        if part == _REST:
            return True
        if given[at] != part and (part != _ANY or given[at] in ("", _REST)):
            return False
    return len(parts) == len(given)
