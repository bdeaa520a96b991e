"""Requests and responses, apart from any web framework."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from . import json

_PLAIN_IN_PATH = "/:@!$&'()*+,;="


@dataclass(frozen=True)
class Request:
    """`target` is the path with its query, as it was received. Names are in lower case."""

    method: str
    target: str
    headers: list[tuple[str, str]]
    body: bytes = b""
    root: str = ""
    """The path under which a proxy offers the application."""
    has_added_root: bool = False
    """Whether the server may have put `root` in front of the path that it has received."""

    @property
    def sent_targets(self) -> list[str]:
        """What the sender may have asked for: through the proxy, or directly."""
        if not self.root:
            return [self.target]
        if self.has_added_root and self.target.startswith(self.root + "/"):
            return [self.target, self.target.removeprefix(self.root)]
        return [self.target, self.root + self.target]

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]

    @property
    def query(self) -> str:
        return self.target.partition("?")[2]

    def values(self, name: str) -> list[str]:
        return [value for other, value in self.headers if other == name]


@dataclass
class Response:
    """A complete response."""

    status: int
    headers: list[tuple[str, str]] = field(default_factory=list)
    body: bytes = b""


def problem(status: int, code: str, title: str, detail: str, cure: str, **more: Any) -> Response:
    """A problem document (RFC 9457)."""
    fields = {"type": "about:blank", "status": status, "code": code, "title": title}
    body = json.dumps({**fields, "detail": detail, "cure": cure, "retryable": False, **more})
    return Response(status, [("content-type", "application/problem+json")], body.encode())


def declared_length(headers: Mapping[str, str] | Any) -> int | None:
    """The length of a request's body, if the server holds it to that. Names ignore case."""
    text = headers.get("content-length") or ""
    is_number = text.isascii() and text.isdigit()
    return int(text) if is_number and "transfer-encoding" not in headers else None


def of_asgi(scope: Mapping[str, Any], body: bytes = b"") -> Request:
    raw = scope.get("raw_path")
    path = raw.decode("latin-1").partition("?")[0] if raw else quote(scope["path"], _PLAIN_IN_PATH)
    query = scope.get("query_string", b"").decode("latin-1")
    headers = [(n.decode("latin-1").lower(), v.decode("latin-1")) for n, v in scope["headers"]]
    # Starlette adds the path of a mounted application to `root_path`. That part is signed.
    root = quote(scope.get("app_root_path", scope.get("root_path", "")), _PLAIN_IN_PATH)
    target = f"{path}?{query}" if query else path
    return Request(scope["method"], target, headers, body, root.rstrip("/"), has_added_root=True)


def of_wsgi(environ: Mapping[str, Any], body: bytes = b"", path: str | None = None) -> Request:
    """`path` is the decoded path, for a framework that has changed it in `environ`."""
    # WSGI has only the decoded path. Most servers add the original under one of these names.
    target = environ.get("RAW_URI") or environ.get("REQUEST_URI") or ""
    if is_rebuilt := not target.startswith("/"):
        given = environ.get("SCRIPT_NAME", "") + environ.get("PATH_INFO", "")
        target = quote(path.encode() if path else given.encode("latin-1"), _PLAIN_IN_PATH)
        if query := environ.get("QUERY_STRING"):
            target += f"?{query}"
    headers = [
        (name.removeprefix("HTTP_").replace("_", "-").lower(), value)
        for name, value in environ.items()
        if name.startswith("HTTP_") and name != "HTTP_CONTENT_TYPE"
    ]
    if kind := environ.get("CONTENT_TYPE"):
        headers.append(("content-type", kind))
    root = quote(environ.get("SCRIPT_NAME", "").encode("latin-1", "replace"), _PLAIN_IN_PATH)
    return Request(environ["REQUEST_METHOD"], target, headers, body, root.rstrip("/"), is_rebuilt)
