"""Signatures prove that a call comes from Handfast, was sent recently and was not changed."""

from __future__ import annotations

import hashlib
import hmac
import logging
import re
import time
from collections.abc import Sequence

from ._call import BadCall, Headers, one, pairs

__all__ = ["BadSignature", "Secrets", "Verifier"]

Secrets = str | bytes | Sequence[str | bytes]
"""A signing secret, or several while a new one replaces an old one."""

_log = logging.getLogger("handfast")

_SECRET_BYTES_MIN = 16
# What a variable without a value leaves behind. HMAC takes a key of zeros for the empty key.
_UNSET = re.compile(
    rb"^(\0*|\$\{.*\}|\$\(.*\)|\{\{.*\}\}|\$[A-Z][A-Z0-9_]*|%[A-Z][A-Z0-9_]*%)$"
    rb"|\$\{[A-Z][A-Z0-9_]*\}",
    re.DOTALL,
)
_SIGNED = ("handfast-transaction", "handfast-branch", "handfast-call", "handfast-attempt")
_SIGNATURE = re.compile(r"t=([0-9]{1,19}),v1=([0-9a-fA-F]{64})")


class BadSignature(Exception):
    """The request is not from Handfast, is too old, or was changed. Respond with 401."""


class Verifier:
    """Accepts calls that were signed with a secret, at most `tolerance` seconds from now."""

    def __init__(self, secret: Secrets, *, tolerance: float = 300) -> None:
        """A secret that is blank or a placeholder, such as `${NAME}`, is never used as a key."""
        self._secrets, self._tolerance = _usable_keys(secret), tolerance

    def verify(
        self, method: str, target: str, headers: Headers, body: bytes, *, now: float | None = None
    ) -> None:
        """Raises `BadSignature`. `target` is the path with its query, as it was received."""
        found = pairs(headers)
        try:
            signature = _SIGNATURE.fullmatch(one(found, "handfast-signature"))
            values = [one(found, name) for name in _SIGNED]
        except BadCall as bad:
            raise BadSignature(str(bad)) from None
        if not signature:
            raise BadSignature("`handfast-signature` must be `t=` seconds `,v1=` 64 digits")
        seconds, code = int(signature[1]), bytes.fromhex(signature[2])
        apart = abs(int(time.time() if now is None else now) - seconds)
        if apart > self._tolerance:
            raise BadSignature(f"it was signed {apart} s from now")
        lines = [str(seconds), method, target, *values, hashlib.sha256(body).hexdigest()]
        text = "\n".join(lines).encode(errors="replace")
        codes = (hmac.digest(secret, text, "sha256") for secret in self._secrets)
        if not any(hmac.compare_digest(code, expected) for expected in codes):
            raise BadSignature("the signature does not fit the request")


def _usable_keys(secret: Secrets) -> list[bytes]:
    """An unset variable must not become a key that everybody knows."""
    secrets = [secret] if isinstance(secret, str | bytes) else secret or []
    keys = [each.encode() if isinstance(each, str) else each or b"" for each in secrets]
    if min(map(len, keys), default=0) < _SECRET_BYTES_MIN:
        raise ValueError(
            "each `secret` must have at least 16 bytes: use the resource's own, "
            "and check that its variable is set"
        )
    usable = [key for key in keys if not _UNSET.search(bytes(key).strip())]
    if not usable:
        raise ValueError("`secret` is blank or a placeholder: set its variable")
    if len(usable) < len(keys):
        _log.warning("a `secret` is blank or a placeholder, and is left out: set its variable")
    return usable
