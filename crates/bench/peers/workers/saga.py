"""The saga in Python: `saga.py threads|tasks URL worker|callers`."""

import asyncio
import sys
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial

import rounds
from rounds import Input

from handfast import AsyncHandfast, Handfast, Saga


def step(input: Input) -> int:
    rounds.calls.append(None)
    return 1


def undo() -> None:
    pass


async def step_async(input: Input) -> int:
    return step(input)


async def undo_async() -> None:
    pass


def declare(step: Callable[..., object], undo: Callable[..., object]) -> Saga:
    saga = Saga("bench-python", version=1, input=Input)
    for name in ("first", "second"):
        saga.external(step, name=name).undo(undo)
    return saga


def with_threads(url: str, is_worker: bool) -> None:
    saga = declare(step, undo)
    with Handfast(url) as hf, hf.worker(saga) if is_worker else nullcontext():
        rounds.with_threads(partial(hf.run_saga, saga))


async def with_tasks(url: str, is_worker: bool) -> None:
    saga = declare(step_async, undo_async)
    async with AsyncHandfast(url) as hf, hf.worker(saga) if is_worker else nullcontext():
        await rounds.with_tasks(partial(hf.run_saga, saga))


if __name__ == "__main__":
    kind, url, role = sys.argv[1:]
    if kind == "tasks":
        asyncio.run(with_tasks(url, role == "worker"))
    else:
        with_threads(url, role == "worker")
