"""Runs a streamed body to its end inside the block, so that its writes join the transaction."""

from __future__ import annotations

import time
from collections.abc import AsyncIterable, AsyncIterator, Iterable
from typing import Any

_MEBIBYTES_MAX = 64
_SECONDS_MAX = 300


class _Chunks:
    """The limits end a stream that has no end: nothing here sees that the caller has gone."""

    def __init__(self) -> None:
        self.chunks: list[Any] = []
        self._size, self._end = 0, time.monotonic() + _SECONDS_MAX

    def append(self, chunk: Any) -> None:
        # A generator may fill the same buffer again.
        chunk = bytes(chunk) if isinstance(chunk, (bytearray, memoryview)) else chunk
        self.chunks.append(chunk)
        self._size += len(chunk) if isinstance(chunk, (bytes, str)) else 1
        if self._size > _MEBIBYTES_MAX << 20 or time.monotonic() > self._end:
            raise RuntimeError(
                f"the streamed body is over {_MEBIBYTES_MAX} MiB or {_SECONDS_MAX} s, and must end "
                "before the sessions are prepared: serve it from a route that does not join"
            )


def read(body: Iterable[Any]) -> list[Any]:
    whole = _Chunks()
    for chunk in body:
        whole.append(chunk)
    return whole.chunks


async def read_async(body: AsyncIterable[Any]) -> list[Any]:
    whole = _Chunks()
    async for chunk in body:
        whole.append(chunk)
    return whole.chunks


async def replay(chunks: list[Any]) -> AsyncIterator[Any]:
    for chunk in chunks:
        yield chunk
