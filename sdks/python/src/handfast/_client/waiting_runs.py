"""Calls to a run that waits. The node counts each once, so all of them are safe to repeat."""

from __future__ import annotations

from typing import Any, Literal, cast

from .. import json, wire
from .._call import Call
from .._link.node_calls import Link, present
from ..barrier import Settled
from ..outcome import path_of

Op = Literal["do", "undo"]


async def tell(link: Link, gid: str, verb: str, **fields: Any) -> wire.Receipt:
    return cast(wire.Receipt, await link.json("POST", f"{path_of(gid)}:{verb}", present(**fields)))


async def reply(
    link: Link, gid: str, branch: str, output: Any, refused: str | None, op: Op
) -> wire.Receipt:
    result = "done" if refused is None else "refused"
    fields = {"branch": branch, "op": op, "result": result, "output": output, "reason": refused}
    return await tell(link, gid, "reply", **fields)


def reply_of(call: Call, settled: Settled) -> dict[str, Any] | None:
    """The arguments of `reply` for a result of the barrier, if Handfast can be waiting for it."""
    if settled.state in ("late", "accepted"):
        return None
    return {
        "gid": call.gid,
        "branch": call.branch,
        "output": json.loads(settled.body) if settled.body and call.kind == "do" else None,
        "refused": None if settled.status == 200 else _reason(settled),
        "op": call.kind,
    }


def _reason(settled: Settled) -> str:
    return settled.body[:256].decode(errors="ignore") or settled.state
