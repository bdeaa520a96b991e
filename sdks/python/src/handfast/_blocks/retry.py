"""Runs a block again after a retryable abort, as docs/reference/sessions.md#retries has it."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Awaitable, Callable
from typing import Protocol, cast

from .. import wire
from .._io import Backoff
from .._link.node_calls import Link
from ..errors import Aborted, HandfastError
from .open_transaction import Open


class _TransactionBlock(Protocol):
    @property
    def _run(self) -> Open: ...


# After so many tries of others, the latest one is looked up.
_SKIP_EVERY = 8
_GID_BYTES_MAX = 64


def gid_of_try(gid: str, number: int) -> str:
    if number == 1:
        return gid
    suffix = f":try{number}"
    room = _GID_BYTES_MAX - len(suffix)
    if len(gid) > room:
        gid = f"{gid[:33]}-{hashlib.sha256(gid.encode()).hexdigest()[:24]}"[:room]
    return gid + suffix


async def _latest_try(link: Link, gid: str, number: int) -> int:
    """The highest try that the node lists, from `number` on. All tries before that have aborted."""
    prefix = gid_of_try(gid, number).removesuffix(str(number))
    try:
        page: wire.TransactionPage = await link.json(
            "GET", "/v1/transactions", query={"prefix": prefix}
        )
    except HandfastError:
        # Without the list, the caller only takes longer.
        return number
    for line in page["transactions"]:
        digits = line["gid"].removeprefix(prefix)
        if re.fullmatch("[0-9]{1,4}", digits) and gid_of_try(gid, int(digits)) == line["gid"]:
            number = max(number, int(digits))
    return number


async def retry[B: _TransactionBlock, T](
    gid: str, new_block: Callable[[str], B], work: Callable[[B], Awaitable[T]], attempts: int
) -> T:
    """Opens a try only when the one before it is known to be aborted.

    The node makes it wait for earlier undos, and limits the tries.
    """
    if not isinstance(gid, str):
        raise TypeError("`gid` is a string that names the work, such as `order-42`")
    if attempts < 1:
        raise ValueError("`attempts` is how often the block may run: 1 or more")
    backoff, number = Backoff(0.02, 1), 1
    while True:
        tx = new_block(gid_of_try(gid, number))
        run = tx._run
        try:
            await run.enter()
            try:
                result = await work(tx)
            except BaseException as error:
                await run.exit(error)
                raise
            await run.exit(None)
            return result
        except Exception as error:
            # The block's own error can be the `Aborted` of some other transaction.
            is_own = isinstance(error, Aborted) and error.gid == run.gid
            aborted = cast(Aborted, error) if is_own else run.aborted
            if aborted is None or not (run.has_other_owner or aborted.retryable):
                raise
            attempts -= not run.has_other_owner
            if attempts == 0:
                if aborted is error:
                    raise
                raise aborted from error
        number += 1
        if not run.has_other_owner:
            await backoff.wait(run.link.io)
        elif number % _SKIP_EVERY == 0:
            number = await _latest_try(run.link, gid, number)
