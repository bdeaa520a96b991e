"""The saga on Temporal. Its sandbox imports this file again for each run, so it is kept small."""

from datetime import timedelta

from temporalio import workflow
from temporalio.exceptions import ActivityError

with workflow.unsafe.imports_passed_through():
    from temporal_activities import step, undo

# Short, because an activity that an overloaded server loses is repeated only after this time.
TIMEOUT = timedelta(seconds=5)


@workflow.defn
class Saga:
    @workflow.run
    async def run(self) -> None:
        begun: list[str] = []
        try:
            for name in ("first", "second"):
                begun.append(name)
                await workflow.execute_activity(step, name, start_to_close_timeout=TIMEOUT)
        except ActivityError:
            for name in reversed(begun):
                await workflow.execute_activity(undo, name, start_to_close_timeout=TIMEOUT)
            raise
