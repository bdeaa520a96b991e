"""The bearer token of a client."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path


class Token:
    """A text, or a file that is read for each request: issuers replace tokens that expire."""

    def __init__(self, source: str | Path) -> None:
        self._last = _header(source if isinstance(source, str) else _read(source))
        # A pipe can be read only once.
        self._file = source if isinstance(source, Path) and source.is_file() else None

    def header(self) -> str:
        """The value of `Authorization`. The last one stays while the file is being replaced."""
        if self._file:
            with suppress(OSError, ValueError):
                self._last = _header(_read(self._file))
        return self._last


def _read(file: Path) -> str:
    return file.read_text(encoding="utf-8-sig")


def _header(token: str) -> str:
    token = token.strip()
    if not (token and token.isascii() and token.isprintable()):
        raise ValueError("`token` is empty, or holds characters that HTTP does not allow")
    return f"Bearer {token}"
