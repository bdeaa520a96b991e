"""The empty activities of the saga on Temporal."""

import rounds
from rounds import Input
from temporalio import activity


@activity.defn
async def step(input: Input) -> int:
    rounds.calls.append(None)
    return 1


@activity.defn
async def undo() -> None:
    pass
