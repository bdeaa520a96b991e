"""Measures sagas of two empty functions, with the callers and the worker in this process."""

import argparse
import asyncio
import itertools
import json
import time
from concurrent.futures import ThreadPoolExecutor

from handfast import AsyncHandfast, Handfast, Saga

# `next` of a counter is atomic, so threads need no lock.
calls = itertools.count()


def count() -> None:
    next(calls)


async def count_async() -> None:
    next(calls)


def with_threads(url: str, callers: int, seconds: float) -> tuple[int, float]:
    saga = Saga("bench-python", version=1)
    for name in ("first", "second"):
        saga.external(count, name=name)

    def call(_: int) -> int:
        sagas = 0
        while time.monotonic() < began + seconds:
            hf.run_saga(saga)
            sagas += 1
        return sagas

    with Handfast(url) as hf, hf.worker(saga), ThreadPoolExecutor(callers) as threads:
        began = time.monotonic()
        return sum(threads.map(call, range(callers))), time.monotonic() - began


async def with_asyncio(url: str, callers: int, seconds: float) -> tuple[int, float]:
    saga = Saga("bench-python", version=1)
    for name in ("first", "second"):
        saga.external(count_async, name=name)

    async def call() -> int:
        sagas = 0
        while time.monotonic() < began + seconds:
            await hf.run_saga(saga)
            sagas += 1
        return sagas

    async with AsyncHandfast(url) as hf, hf.worker(saga):
        began = time.monotonic()
        counts = await asyncio.gather(*(call() for _ in range(callers)))
        return sum(counts), time.monotonic() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url", help="the node's address")
    parser.add_argument("callers", type=int)
    parser.add_argument("seconds", type=float)
    parser.add_argument("--asyncio", action="store_true", help="tasks in the place of threads")
    options = parser.parse_args()
    load = options.url, options.callers, options.seconds
    sagas, seconds = asyncio.run(with_asyncio(*load)) if options.asyncio else with_threads(*load)
    print(json.dumps({"sagas": sagas, "seconds": round(seconds, 3), "calls": next(calls)}))


if __name__ == "__main__":
    main()
