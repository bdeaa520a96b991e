"""The saga on Temporal: `temporal_saga.py regular|local ADDRESS worker|callers`.

The first argument is the kind of its activities.
"""

import asyncio
import sys
import uuid
from contextlib import nullcontext

import rounds
from rounds import Input
from temporal_activities import step, undo
from temporal_workflow import Saga
from temporalio.client import Client
from temporalio.worker import PollerBehaviorAutoscaling, Worker

QUEUE = "bench"


def new_worker(client: Client) -> Worker:
    return Worker(
        client,
        task_queue=QUEUE,
        workflows=[Saga],
        activities=[step, undo],
        workflow_task_poller_behavior=PollerBehaviorAutoscaling(),
        activity_task_poller_behavior=PollerBehaviorAutoscaling(),
    )


async def main(activities: str, address: str, role: str) -> None:
    client = await Client.connect(address)

    async def run_saga(input: Input) -> None:
        args = [input, activities == "local"]
        await client.execute_workflow(Saga.run, args=args, id=str(uuid.uuid4()), task_queue=QUEUE)

    async with new_worker(client) if role == "worker" else nullcontext():
        await rounds.with_tasks(run_saga)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
