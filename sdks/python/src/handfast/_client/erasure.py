"""Erases the data of finished runs."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from .. import wire
from .._fields.labels import label_texts
from .._link.node_calls import Link
from ..errors import Unknown

# The node overwrites its files before it responds.
_PAGE_SECONDS = 30


@dataclass(frozen=True)
class Erasure:
    """The result of `erase`."""

    erased: list[str]
    """The gids that are erased now, or were before; sorted."""
    unfinished: dict[str, str]
    """The gids that still have their data, each with the reason. Erase them after their end."""


async def erase_runs(
    link: Link, gid: str | None, labels: Mapping[str, str] | None, reason: str
) -> Erasure:
    request = _request(gid, labels)
    request["reason"] = reason
    erased: set[str] = set()
    unfinished: dict[str, str] = {}
    doubts: list[str] = []
    while True:
        page: wire.BulkDone = await link.json(
            "POST", "/v1/transactions:erase", request, node_wait_seconds=_PAGE_SECONDS
        )
        erased.update(page["taken"], page.get("already", []))
        unfinished.update(page.get("refused", {}))
        doubts += [*page.get("unknown", []), *page.get("unchecked", [])]
        if "next" not in page:
            break
        request["filter"]["after"] = page["next"]
    if doubts:
        raise Unknown(f"data may be left ({'; '.join(doubts)}): repeat the erasure")
    return Erasure(sorted(erased), unfinished)


def _request(gid: str | None, labels: Mapping[str, str] | None) -> wire.Erase:
    texts = label_texts(labels or {})
    if gid and labels is None:
        return {"gid": gid}
    # An empty filter would select the runs of all customers.
    if gid is None and texts and all(texts.values()):
        return {"filter": {"label": [f"{name}={text}" for name, text in texts.items()]}}
    raise ValueError("`erase` needs either a gid, or `labels` with a text for each")
