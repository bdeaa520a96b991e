"""What a request is, and who sends it, as digests.

They are those of the Rust client, bit for bit, so services in both languages can share keys.
"""

from __future__ import annotations

import base64
import hashlib
import json
import re
from collections.abc import Sequence
from typing import Any

from .._http import Request
from ._rule import Rule

_DEPTH_MAX = 128
_MISSING = object()


class _Number(str):
    """Digits without zeros at either end, and the exponent: `-12e3`."""


class _Fields(list[tuple[str, Any]]):
    """An object, with its repeated names."""


def _digest(data: bytes) -> str:
    text = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
    return f"hf1-sha256:{text}"


OF_NOTHING = _digest(b"")


def sized(data: bytes) -> bytes:
    """Some bytes and their length, so that it is clear where they end."""
    return len(data).to_bytes(8, "little") + data


def _raw(text: str) -> bytes:
    return text.encode("latin-1", "replace")


def of_route(method: str, path: str) -> dict[str, str]:
    return {"method": _digest(_raw(method)), "path": _digest(_raw(path))}


def fingerprint(rule: Rule, request: Request) -> tuple[dict[str, str], bool]:
    """A digest of each part, and whether the whole body counts."""
    parts = {**of_route(request.method, request.path), "query": _digest(_raw(request.query))}
    # A joined call's work may be rolled back, so its response is no answer to any other call.
    join = ["handfast-join"] if request.values("handfast-join") else []
    for name in map(str.lower, [*rule.headers, *join]):
        parts[f"header {name}"] = _digest(b"".join(sized(_raw(v)) for v in request.values(name)))
    kind, parameters = _content_type(request)
    value, whole = _MISSING, None
    if kind in ("application/json", "text/json") or kind.endswith("+json"):
        try:
            value = _read(request.body)
            whole = _of_json(value)
        except ValueError, RecursionError:
            value = _MISSING
    whole = whole or _of_bytes(request.body, kind, parameters)
    found = {pointer: _at(value, pointer) for pointer in rule.fields}
    # Otherwise all bodies without these fields would be the same.
    is_whole = all(field is _MISSING for field in found.values())
    if not found:
        parts["body"] = whole
    for pointer, field in found.items():
        parts[f"body {pointer}"] = whole if is_whole else _of_json(field)
    return parts, is_whole


def caller(sources: Sequence[str], request: Request) -> str | None:
    """Who sends a request. `None` if it has none of these headers and cookies."""
    cookies = [each.strip(" \t") for line in request.values("cookie") for each in line.split(";")]
    data = b""
    for source in sources:
        is_cookie = source.startswith("cookie:")
        name = source.removeprefix("cookie:") if is_cookie else source.lower()
        if is_cookie:
            values = [each[len(name) + 1 :] for each in cookies if each.startswith(f"{name}=")]
        else:
            values = [*filter(None, cookies)] if name == "cookie" else request.values(name)
        # Browsers promise no order for cookies.
        for value in sorted(values):
            data += bytes([is_cookie]) + sized(name.encode()) + sized(_raw(value))
    return _digest(data) if data else None


def of_user(id: str) -> str:
    """The data of a `caller` begin with 0 or 1, so no headers can stand for a user."""
    return _digest(b"\x02" + sized(id.encode()))


def _content_type(request: Request) -> tuple[str, str]:
    types = [] if request.values("content-encoding") else request.values("content-type")
    kind, _, parameters = (types[0] if types else "").partition(";")
    return kind.strip().lower(), parameters


def _read(body: bytes) -> Any:
    return json.loads(
        body.decode("utf-8-sig"),
        parse_int=_exact,
        parse_float=_exact,
        parse_constant=_exact,
        object_pairs_hook=lambda pairs: _Fields(sorted(pairs, key=lambda pair: pair[0])),
    )


def _exact(number: str) -> _Number:
    found = re.fullmatch(r"(-?)([0-9]+)(?:\.([0-9]+))?(?:[eE]([-+]?[0-9]+))?", number)
    if not found:
        raise ValueError("not a number of JSON")
    sign, whole, fraction, power = found.groups("")
    significant = (whole + fraction).rstrip("0")
    exponent = int(power or 0) + len(whole) - len(significant)
    if abs(exponent) >= 2**63:
        raise ValueError("the exponent is too large")
    significant = significant.lstrip("0")
    return _Number(f"{sign}{significant}e{exponent}" if significant else "0")


def _at(value: Any, pointer: str) -> Any:
    for token in pointer[1:].split("/"):
        if isinstance(value, _Fields):
            value = dict(value).get(token.replace("~1", "/").replace("~0", "~"), _MISSING)
        elif isinstance(value, list) and token.isdecimal() and int(token) < len(value):
            value = value[int(token)]
        else:
            return _MISSING
    return value


def _of_json(value: Any) -> str:
    return _digest(b"json" + (b"" if value is _MISSING else _encoded(value, _DEPTH_MAX)))


def _encoded(value: Any, depth: int) -> bytes:
    if depth == 0:
        raise ValueError("too deep")
    if isinstance(value, _Fields):
        fields = (sized(name.encode()) + _encoded(item, depth - 1) for name, item in value)
        return b"{" + b"".join(fields) + b"}"
    if isinstance(value, list):
        return b"[" + b"".join(_encoded(item, depth - 1) for item in value) + b"]"
    if isinstance(value, str):
        return (b"p" if isinstance(value, _Number) else b"t") + sized(value.encode())
    return b"p" + sized(json.dumps(value).encode())


def _of_bytes(body: bytes, kind: str, parameters: str) -> str:
    named = re.search(r"(?:^|;)\s*boundary=([^;]*)", parameters, re.IGNORECASE)
    if not (named and kind.startswith("multipart/")):
        return _digest(b"bytes" + body)
    # Clients choose a new boundary for each attempt to send a form.
    boundary = b"--" + _raw(named[1].rstrip().strip('"'))
    lines = (
        bytes([line.startswith(boundary)]) + line.removeprefix(boundary)
        for line in body.split(b"\n")
    )
    return _digest(b"bytes" + b"\n".join(lines))
