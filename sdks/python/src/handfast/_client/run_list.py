"""The list of runs, read a page at a time."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from datetime import UTC, datetime, timedelta

from .. import wire
from .._fields.labels import label_texts
from .._io import block
from .._link.node_calls import Link
from ..errors import Unreachable

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class RunList:
    """One pass over the pages. A page may be empty although others follow.

    A run that changes meanwhile moves to the first page, so the pass ends with those that have.
    """

    def __init__(
        self,
        link: Link,
        labels: Mapping[str, str] | None,
        since: datetime | None,
        until: datetime | None,
        **filters: str | None,
    ) -> None:
        self._link = link
        self._query = {
            **filters,
            "label": ["=".join(label) for label in label_texts(labels or {}).items()],
            "since_ms": _epoch_ms(since, "since"),
            "until_ms": _epoch_ms(until, "until"),
        }
        self._has_more = True
        self._recheck: str | None = None
        self._listed: set[str] = set()
        self._unchecked: set[str] = set()

    def __iter__(self) -> Iterator[wire.TransactionLine]:
        while self._has_more:
            yield from block(self._next_page())
        self._check_complete()

    async def __aiter__(self) -> AsyncIterator[wire.TransactionLine]:
        while self._has_more:
            for line in await self._next_page():
                yield line
        self._check_complete()

    async def _next_page(self) -> list[wire.TransactionLine]:
        path = "/v1/transactions"
        page: wire.TransactionPage = await self._link.json("GET", path, query=self._query)
        self._recheck = self._recheck or page.get("recheck")
        after = page.get("next")
        if after is None:
            after, self._recheck = self._recheck, None
        self._query["after"] = after
        self._has_more = after is not None
        self._unchecked.update(page.get("unchecked", []))
        lines = [line for line in page["transactions"] if line["gid"] not in self._listed]
        self._listed.update(line["gid"] for line in lines)
        return lines

    def _check_complete(self) -> None:
        if self._unchecked:
            causes = "; ".join(sorted(self._unchecked))
            raise Unreachable(f"the list may lack runs ({causes}): read it again later")


def _epoch_ms(time: datetime | None, name: str) -> int | None:
    if time is None:
        return None
    if not isinstance(time, datetime):
        raise TypeError(f"`{name}` has the type {type(time).__name__}: give a datetime")
    aware = time if time.tzinfo else time.astimezone()
    return max(0, (aware - _EPOCH) // timedelta(milliseconds=1))
