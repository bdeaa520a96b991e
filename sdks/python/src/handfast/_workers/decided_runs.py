"""A caller learns an outcome before the undos and deliveries, which its worker must still run."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Sequence

from .. import wire
from .._io import Backoff
from .._link.node_calls import Link
from ..errors import HandfastError, Unknown
from ..saga import Saga

_log = logging.getLogger("handfast")

WAIT_SECONDS_MAX = 10.0
_QUERY = {"state": "in-doubt", "limit": 500}
_RESPONSE_SECONDS = 5.0


async def wait_until_finished(
    link: Link, sagas: Sequence[Saga], within: float, is_stopping: Callable[[], bool]
) -> None:
    """Waits for the runs that are decided now, unless they are stuck or wait for a time."""
    backoff, left = Backoff(0.01, 0.25, within), set[str]()
    # Without the node, no call would come either.
    with contextlib.suppress(HandfastError, Unknown):
        left = await _unfinished(link, sagas)
        while left and not is_stopping() and await backoff.wait(link.io):
            left &= await _unfinished(link, sagas)
    if left:
        _log.warning("the worker stops, and leaves undos or deliveries of %s to another", min(left))


async def _unfinished(link: Link, sagas: Sequence[Saga]) -> set[str]:
    gids = set[str]()
    for saga in sagas:
        query = {**_QUERY, "saga": str(saga)}
        page: wire.TransactionPage = await link.json(
            "GET", "/v1/transactions", query=query, patience=0, attempt=_RESPONSE_SECONDS
        )
        gids |= {run["gid"] for run in page["transactions"] if not run.get("stuck")}
    return gids
