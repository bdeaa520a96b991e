"""Runs the rounds that run.py asks for, in the Python programs."""

import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial


@dataclass
class Input:
    caller: int


# One item for each call of a step. `append` is atomic, so threads need no lock.
calls: list[None] = []


def with_threads(run_saga: Callable[[Input], object]) -> None:
    def call(end: float, caller: int) -> int:
        sagas = 0
        while time.monotonic() < end:
            run_saga(Input(caller))
            sagas += 1
        return sagas

    for line in sys.stdin:
        callers, began, end = begin(line)
        with ThreadPoolExecutor(max(callers, 1)) as threads:
            report(sum(threads.map(partial(call, end), range(callers))), began)


async def with_tasks(run_saga: Callable[[Input], Awaitable[object]]) -> None:
    async def call(end: float, caller: int) -> int:
        sagas = 0
        while time.monotonic() < end:
            await run_saga(Input(caller))
            sagas += 1
        return sagas

    while line := await asyncio.to_thread(sys.stdin.readline):
        callers, began, end = begin(line)
        report(sum(await asyncio.gather(*(call(end, one) for one in range(callers)))), began)


def begin(line: str) -> tuple[int, float, float]:
    """Returns the round's number of callers, its start and its end."""
    callers, seconds = line.split()
    began = time.monotonic()
    return int(callers), began, began + float(seconds)


def report(sagas: int, began: float) -> None:
    result = {"sagas": sagas, "seconds": time.monotonic() - began, "calls": len(calls)}
    print(json.dumps(result), flush=True)
