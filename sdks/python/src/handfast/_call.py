"""The headers of a call from Handfast."""

from __future__ import annotations

import hashlib
import re
import uuid
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple, Protocol, cast, get_args
from urllib.parse import unquote

from . import json

Kind = Literal["do", "undo", "try", "confirm", "cancel", "ask"]

LOCAL = "local"
"""The branch that stands for the local transaction of an outbox."""

_KINDS = get_args(Kind)
_TOKEN_MAX = 2**53 - 1
_KEEP_MS_MAX = 36_600 * 86_400_000
_NAME = re.compile(r"[A-Za-z0-9._:-]{1,64}")
_STRING = r'"((?:[^"\\]|\\["\\])*)"'
_QUOTED_KEY = re.compile(_STRING + r"\s*(?:;.*)?")
_FENCE = re.compile(
    rf'(?:%"((?:[^"%]|%[0-9a-fA-F]{{2}})+)"|{_STRING}\s*);\s*token="([0-9]{{1,20}})"\s*(?:;.*)?'
)


class _HasItems(Protocol):
    def items(self) -> Iterable[tuple[str, str]]: ...


Headers = _HasItems | Iterable[tuple[str, str]]
"""The headers of any web framework, or pairs of name and value."""


class BadCall(ValueError):
    """A header is missing, repeated or wrong: the request is not from Handfast."""


def pairs(headers: Headers) -> list[tuple[str, str]]:
    """The headers, with names in lower case."""
    items = headers.items() if hasattr(headers, "items") else headers
    return [(name.lower(), value) for name, value in items]


def one(headers: list[tuple[str, str]], name: str) -> str:
    """The value of a header that must be there once."""
    values = [value for other, value in headers if other == name]
    if len(values) != 1:
        raise BadCall(f"the header `{name}` is {'repeated' if values else 'missing'}")
    return values[0]


def checked_name(header: str, text: str) -> str:
    if not _NAME.fullmatch(text):
        raise BadCall(f"`{header}` must be 1 to 64 of letters, digits and . _ - :")
    return text


def _unescaped(text: str) -> str:
    return re.sub(r"\\(.)", r"\1", text)


def idempotency_key(headers: list[tuple[str, str]], name: str = "idempotency-key") -> str:
    """The key of a request, which may be in quotes (RFC 8941)."""
    text = one(headers, name)
    if quoted := _QUOTED_KEY.fullmatch(text):
        key = _unescaped(quoted[1])
    else:
        key = "" if re.search(r'[ "\\]', text) else text
    # A key becomes a segment of a path, where dots have another meaning.
    if not re.fullmatch(r"[ -~]{1,255}", key) or key in (".", ".."):
        raise BadCall(f"`{name}` must be 1 to 255 of visible ASCII, other than . and ..")
    return key


def _keep_ms(headers: list[tuple[str, str]]) -> int:
    if all(name != "handfast-keep-ms" for name, _ in headers):
        return 0
    if not re.fullmatch(r"[0-9]{1,19}", text := one(headers, "handfast-keep-ms")):
        raise BadCall("`handfast-keep-ms` must be a number of milliseconds")
    return min(int(text), _KEEP_MS_MAX)


class Fence(NamedTuple):
    """The name of a lock, and the fencing token of a grant."""

    lock: str
    token: int

    def header(self) -> str:
        """The value of the header `Handfast-Fence`."""
        # Handfast looks for `{{name}}` in the headers of calls, so no brace may be left.
        special = re.compile(rb'[^ -~]|["\\{]')
        name = self.lock.encode()
        if not special.search(name):
            return f'"{self.lock}";token="{self.token}"'
        name = special.sub(lambda byte: b"%%%02x" % byte[0][0], name.replace(b"%", b"%25"))
        return f'%"{name.decode()}";token="{self.token}"'

    @classmethod
    def from_header(cls, text: str) -> Fence:
        """Reads the value of the header `Handfast-Fence`, or raises `BadCall`."""
        if found := _FENCE.fullmatch(text.strip()):
            try:
                lock = unquote(found[1], errors="strict") if found[1] else _unescaped(found[2])
            except UnicodeDecodeError:
                lock = ""
            if lock and 1 <= int(found[3]) <= _TOKEN_MAX:
                return cls(lock, int(found[3]))
        raise BadCall('`handfast-fence` must be a lock and its token: "orders/42";token="8812"')


@dataclass(frozen=True)
class Call:
    """One call of a branch."""

    gid: str
    branch: str
    kind: Kind
    attempt: int = 1
    """For display only: attempts may overtake each other."""
    key: str = ""
    """The same in all attempts. Pass it on to services that take idempotency keys."""
    fence: Fence | None = None
    body: bytes = field(default=b"", repr=False)
    keep_ms: int = 0
    """How long the run may wait before the branch gets its next call."""
    traceparent: str | None = field(default=None, compare=False)
    """With `tracestate`, the W3C trace context of the run's caller."""
    tracestate: str | None = field(default=None, compare=False)
    _step_key: str = field(default="", repr=False, compare=False)
    """The `key` of a saga's function. The stored version decides its form, not the source."""

    def __post_init__(self) -> None:
        if self.kind not in _KINDS:
            raise BadCall("`handfast-call` must be do, undo, try, confirm, cancel or ask")
        if self.kind == "ask":
            object.__setattr__(self, "branch", LOCAL)
        checked_name("handfast-transaction", self.gid)
        checked_name("handfast-branch", self.branch)
        if not self._step_key:
            is_plain = self.key.startswith(f"{self.branch}/")
            object.__setattr__(self, "_step_key", self._plain_key if is_plain else self.uuid_key)
        if not self.key:
            object.__setattr__(self, "key", f"{self.gid}/{self.branch}/{self.kind}")

    @property
    def _plain_key(self) -> str:
        return f"{self.gid}/{self.branch}"

    @property
    def _has_plain_key(self) -> bool:
        """Whether its run is of a version that is stored without an edition."""
        return self._step_key == self._plain_key

    @property
    def uuid_key(self) -> str:
        """A UUID for the branch. Unlike `key`, a do and its undo have the same."""
        digest = hashlib.sha256(self._plain_key.encode()).digest()
        return str(uuid.UUID(bytes=digest[:16], version=4))

    @property
    def json(self) -> Any:
        """The body as JSON, with all digits of its numbers. `None` if it is empty."""
        return json.loads(self.body) if self.body else None

    @classmethod
    def from_headers(cls, headers: Headers, body: bytes = b"") -> Call:
        """Reads the call from a request, or raises `BadCall`."""
        found = pairs(headers)
        gid = one(found, "handfast-transaction")
        attempt = one(found, "handfast-attempt")
        if not re.fullmatch(r"[0-9]{1,10}", attempt) or not 0 < int(attempt) < 2**32:
            raise BadCall("`handfast-attempt` must be a number from 1 to 4294967295")
        has_fence = any(name == "handfast-fence" for name, _ in found)
        return cls(
            gid,
            one(found, "handfast-branch"),
            cast(Kind, one(found, "handfast-call")),
            int(attempt),
            idempotency_key(found),
            Fence.from_header(one(found, "handfast-fence")) if has_fence else None,
            body,
            _keep_ms(found),
            dict(found).get("traceparent"),
            ",".join(value for name, value in found if name == "tracestate") or None,
        )

    def dumps(self) -> str:
        """The call as JSON text, to store it with a job."""
        fields = {**vars(self), "body": self.body.decode()}
        # An older process may take the job, and its `loads` refuses further fields.
        del fields["traceparent"], fields["tracestate"], fields["_step_key"]
        return json.dumps(fields)

    @classmethod
    def loads(cls, text: str | bytes) -> Call:
        """The call that `dumps` has written."""
        fields = json.loads(text)
        fence = fields["fence"] and Fence(*fields["fence"])
        return cls(**{**fields, "fence": fence, "body": fields["body"].encode()})
