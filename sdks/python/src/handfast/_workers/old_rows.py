"""Removes the barrier's rows of a worker's steps, once the node says that their runs have ended.

The rows hold the steps' outputs, and those often have personal data.
"""

from __future__ import annotations

import logging
import threading
from typing import Any

from .. import wire
from .._io import block
from .._link.node_calls import Link, escape
from .executor import Executor
from .functions import Functions

_log = logging.getLogger("handfast")

# The node's limit for one request. So few rows are also deleted without a long lock.
_BATCH_ROWS = 200
_SECONDS_BETWEEN_BATCHES = 0.05
# A row outlives its time by at most a quarter.
_PASSES_PER_PERIOD = 4
_SECONDS_BETWEEN_PASSES_MIN = 1.0
_SECONDS_AFTER_FAILURE_MAX = 60.0


class OldRows:
    """`after` is the time in seconds for which rows outlive their run."""

    def __init__(self, link: Link, functions: Functions, after: float) -> None:
        self._link, self._functions, self._after = link, functions, after
        self.is_stopped = threading.Event()

    def keep_removing(self, executor: Executor) -> None:
        pause = 0.0
        while not self.is_stopped.wait(min(pause, threading.TIMEOUT_MAX)):
            pause = max(self._after / _PASSES_PER_PERIOD, _SECONDS_BETWEEN_PASSES_MIN)
            for source in self._functions.barrier_sources:
                try:
                    self._remove_ended(executor, source)
                except Exception as error:
                    if not self.is_stopped.is_set():
                        _log.warning("the barrier's old rows are not removed: %s", error)
                    pause = min(pause, _SECONDS_AFTER_FAILURE_MAX)

    def _remove_ended(self, executor: Executor, source: Any) -> None:
        """One pass over a table."""
        last_gid = ""
        while not self.is_stopped.wait(_SECONDS_BETWEEN_BATCHES):
            read = [[last_gid, _BATCH_ROWS]]
            found = executor.run(source, self._functions.run_sql(source, "keys_after", read))
            rows: list[wire.BarrierRow] = [
                {"gid": _text(gid), "branch": _text(branch)} for gid, branch in found
            ]
            if not rows:
                return
            # The last gid may have further rows, so it begins the next batch, unless it is alone.
            if len(rows) == _BATCH_ROWS and rows[0]["gid"] != rows[-1]["gid"]:
                rows = [row for row in rows if row["gid"] != rows[-1]["gid"]]
            last_gid = rows[-1]["gid"]
            if keys := [[row["gid"], row["branch"]] for row in self._ended(rows)]:
                executor.run(source, self._functions.run_sql(source, "remove", keys))

    def _ended(self, rows: list[wire.BarrierRow]) -> list[wire.BarrierRow]:
        sagas = self._functions.sagas
        path = f"/v1/workers/{escape(sagas[0].resource)}/ended-steps"
        names = sorted({saga.name for saga in sagas})
        query = {"sagas": names, "ended_for_ms": round(self._after * 1000), "rows": rows}
        ended: wire.EndedSteps = block(self._link.json("POST", path, query, reads=True))
        return ended["rows"]


def _text(column: str | bytes) -> str:
    """Drivers return bytes if the column's collation is binary."""
    return column if isinstance(column, str) else column.decode()
