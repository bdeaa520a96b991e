"""The empty activities of the saga on Temporal."""

from temporalio import activity

calls = 0


@activity.defn
async def step(name: str) -> None:
    global calls
    calls += 1


@activity.defn
async def undo(name: str) -> None:
    pass
