"""The saga as a DBOS workflow: `dbos_saga.py DATABASE_URL`.

DBOS is a library, so each caller runs its workflow itself, without a queue or a worker.
"""

import sys

import rounds
from dbos import DBOS
from rounds import Input


@DBOS.step()
def step(input: Input) -> int:
    rounds.calls.append(None)
    return 1


@DBOS.step()
def undo() -> None:
    pass


@DBOS.workflow()
def saga(input: Input) -> None:
    begun = 0
    try:
        for _ in range(2):
            begun += 1
            step(input)
    except Exception:
        for _ in range(begun):
            undo()
        raise


if __name__ == "__main__":
    DBOS(
        config={
            "name": "bench",
            "system_database_url": sys.argv[1],
            "enable_otlp": False,
            "log_level": "ERROR",
        }
    )
    DBOS.launch()
    rounds.with_threads(saga)
    DBOS.destroy()
