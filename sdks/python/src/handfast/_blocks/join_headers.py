"""The headers with which services join a transaction, as docs/reference/joining.md has them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from ..errors import JoinRefused

Headers = Mapping[str, str] | Iterable[tuple[str, str]] | Iterable[tuple[bytes, bytes]]
"""The headers of any framework or client."""

JOIN = "Handfast-Join"
JOIN_METHOD = "Handfast-Join-Method"
JOINED = "Handfast-Joined"
JOINED_CALL = "Handfast-Joined-Call"
NO_BRANCHES = "none"
CALL_BYTES_MAX = 32

_NAME = "[A-Za-z0-9._:-]"
_JOIN = re.compile(f"(({_NAME}{{1,64}})/{_NAME}{{1,64}})/({_NAME}{{1,{CALL_BYTES_MAX}}})")


def by_name(headers: Any) -> dict[str, str]:
    """Names in lower case. The values of a repeated header have commas between them."""
    found: dict[str, str] = {}
    for pair in headers.items() if hasattr(headers, "items") else headers:
        name, value = (part.decode("latin-1") if isinstance(part, bytes) else part for part in pair)
        name = name.lower()
        found[name] = f"{found[name]},{value}" if name in found else value
    return found


def check_method(method: str | None, headers: Mapping[str, str]) -> None:
    """After a 301, 302 or 303, a GET takes the place of a POST, and does not do its work."""
    if method == "GET" and headers.get(JOIN_METHOD, "GET") != "GET":
        detail = "a redirect has turned the call into a GET"
        raise JoinRefused(400, "bad_call", detail, "Correct the call's address.")


@dataclass(frozen=True)
class JoinHeader:
    """The value of `Handfast-Join`."""

    ticket: str = field(repr=False)
    gid: str
    call: str

    @classmethod
    def parse(cls, value: str | None) -> JoinHeader:
        if found := _JOIN.fullmatch((value or "").strip()):
            return cls(found[1], found[2], found[3])
        detail = f"the header `Handfast-Join` is {'missing' if value is None else 'malformed'}"
        cure = "Call this route inside a transaction, with the headers of `tx.headers()`."
        raise JoinRefused(400, "bad_call", detail, cure)
