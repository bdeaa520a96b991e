"""Measures Temporal's workflows of two empty activities, with callers and worker in this process.

Arguments: the server's address, callers, seconds. One workflow runs before the clock starts.
"""

import asyncio
import json
import sys
import time
import uuid

import temporal_activities as activities
from temporal_workflow import Saga
from temporalio.client import Client
from temporalio.worker import Worker

QUEUE = "bench"


async def main(address: str, callers: int, seconds: float) -> None:
    client = await Client.connect(address)

    async def run_saga() -> None:
        await client.execute_workflow(Saga.run, id=str(uuid.uuid4()), task_queue=QUEUE)

    async def call() -> int:
        sagas = 0
        while time.monotonic() < began + seconds:
            await run_saga()
            sagas += 1
        return sagas

    functions = [activities.step, activities.undo]
    async with Worker(client, task_queue=QUEUE, workflows=[Saga], activities=functions):
        await run_saga()
        activities.calls, began = 0, time.monotonic()
        sagas = sum(await asyncio.gather(*(call() for _ in range(callers))))
        took = time.monotonic() - began
    print(json.dumps({"sagas": sagas, "seconds": took, "calls": activities.calls}))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], int(sys.argv[2]), float(sys.argv[3])))
