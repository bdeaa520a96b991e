"""The audit trail: the commands that operators have given."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from typing import Any, cast
from urllib.parse import quote

from ._io import block
from ._link.node_calls import Link
from .wire import AuditEntry as AuditEntry
from .wire import AuditPage as AuditPage
from .wire import AuditResult as AuditResult


def because(reason: str | None) -> dict[str, str]:
    """The headers that give a command its reason."""
    return {} if reason is None else {"handfast-reason": quote(reason, safe="")}


async def _page(link: Link, query: dict[str, Any], after: str | None) -> AuditPage:
    return cast(AuditPage, await link.json("GET", "/v1/audit", query={**query, "after": after}))


def entries(link: Link, query: dict[str, Any]) -> Iterator[AuditEntry]:
    """The entries that a query selects, a page at a time."""
    after = None
    while True:
        page = block(_page(link, query, after))
        yield from page["entries"]
        if (after := page.get("next")) is None:
            return


async def async_entries(link: Link, query: dict[str, Any]) -> AsyncIterator[AuditEntry]:
    """As `entries`, for asyncio."""
    after = None
    while True:
        page = await _page(link, query, after)
        for entry in page["entries"]:
            yield entry
        if (after := page.get("next")) is None:
            return
