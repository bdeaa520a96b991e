"""The saga on Temporal. Its sandbox imports this file again for each run, so it is kept small."""

from datetime import timedelta

from temporalio import workflow
from temporalio.exceptions import ActivityError

with workflow.unsafe.imports_passed_through():
    from rounds import Input
    from temporal_activities import step, undo

# Short, because an activity that an overloaded server loses is repeated only after this time.
TIMEOUT = timedelta(seconds=5)


@workflow.defn
class Saga:
    @workflow.run
    async def run(self, input: Input, is_local: bool) -> None:
        execute = workflow.execute_local_activity if is_local else workflow.execute_activity
        begun = 0
        try:
            for _ in range(2):
                begun += 1
                await execute(step, input, start_to_close_timeout=TIMEOUT)
        except ActivityError:
            for _ in range(begun):
                await execute(undo, start_to_close_timeout=TIMEOUT)
            raise
