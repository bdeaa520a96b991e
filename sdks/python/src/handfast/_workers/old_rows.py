"""Blanks the outputs in the barrier's rows of a worker's steps, once their runs have ended.

Outputs often have personal data. The rows stay for two more weeks, so that a node that is restored
from a backup repeats no step.
"""

from __future__ import annotations

import logging
import threading
import time
from typing import Any

from .. import wire
from .._io import block
from .._link.node_calls import Link, escape
from .executor import Executor
from .functions import Functions
from .results import OMITTED_OUTPUT

_log = logging.getLogger("handfast")

# The node's limit for one request. So few rows are also changed without a long lock.
_BATCH_ROWS = 200
# The `seen_ms` of a blanked row is this plus the time of its blanking.
_BLANKED_BASE_MS = 10**15
# The node relies on this time when it lets a run continue after a restore.
_BLANKED_ROWS_KEPT_MS = 14 * 86_400_000
_SECONDS_BETWEEN_BATCHES = 0.05
# An output outlives its time by at most a quarter.
_PASSES_PER_PERIOD = 4
_SECONDS_BETWEEN_PASSES_MIN = 1.0
# After a failure, and after the start, so that a worker that keeps crashing reads no table.
_SHORT_PAUSE_SECONDS = 60.0
_PURPOSES: tuple[wire.RowPurpose, ...] = ("blank", "delete")


class OldRows:
    """`after` is the time in seconds for which outputs outlive their run."""

    def __init__(self, link: Link, functions: Functions, after: float) -> None:
        self._link, self._functions, self._after = link, functions, after
        self.is_stopped = threading.Event()

    def keep_removing(self, executor: Executor) -> None:
        pause = min(self._after / _PASSES_PER_PERIOD, _SHORT_PAUSE_SECONDS)
        while not self.is_stopped.wait(min(pause, threading.TIMEOUT_MAX)):
            pause = self._after / _PASSES_PER_PERIOD
            for source in self._functions.barrier_sources:
                try:
                    for purpose in _PURPOSES:
                        period = self._pass(executor, source, purpose)
                        pause = min(pause, period / _PASSES_PER_PERIOD)
                except Exception as error:
                    if not self.is_stopped.is_set():
                        _log.warning("the barrier's old outputs or rows stay: %s", error)
                    pause = min(pause, _SHORT_PAUSE_SECONDS)
            pause = max(pause, _SECONDS_BETWEEN_PASSES_MIN)

    def _pass(self, executor: Executor, source: Any, purpose: wire.RowPurpose) -> float:
        """Returns `after`, or the shorter time that the node uses in its place."""

        def run(statement: str, calls: list[list[Any]]) -> list[Any]:
            if not calls:
                return []
            rows: list[Any] = executor.run(
                source, self._functions.run_sql(source, statement, calls)
            )
            return rows

        seen_ms, until_ms = 0, _BLANKED_BASE_MS
        if purpose == "delete":
            seen_ms, until_ms = _BLANKED_BASE_MS, _blanked_now() - _BLANKED_ROWS_KEPT_MS
        gid = branch = ""
        while not self.is_stopped.wait(_SECONDS_BETWEEN_BATCHES):
            found = run("keys_after", [[seen_ms, until_ms, seen_ms, gid, branch, _BATCH_ROWS]])
            rows: list[wire.BarrierRow] = [
                {"gid": _text(row[1]), "branch": _text(row[2])} for row in found
            ]
            ended = self._ask_node(purpose, rows)
            keys = [[row["gid"], row["branch"]] for row in ended["rows"]]
            if purpose == "blank":
                run("blank", [[OMITTED_OUTPUT.encode(), _blanked_now(), *key] for key in keys])
            else:
                run("remove", keys)
            if len(rows) < _BATCH_ROWS:
                return ended["ended_for_ms"] / 1000
            seen_ms, gid, branch = found[-1][0], rows[-1]["gid"], rows[-1]["branch"]
        return self._after

    def _ask_node(self, purpose: wire.RowPurpose, rows: list[wire.BarrierRow]) -> wire.EndedSteps:
        sagas = self._functions.sagas
        path = f"/v1/workers/{escape(sagas[0].resource)}/ended-steps"
        query: wire.EndedStepsQuery = {
            "purpose": purpose,
            "sagas": sorted({saga.name for saga in sagas}),
            "ended_for_ms": round(self._after * 1000),
            "rows": rows,
        }
        ended: wire.EndedSteps = block(self._link.json("POST", path, query, reads=True))
        return ended


def _blanked_now() -> int:
    """The `seen_ms` of a row that is blanked now."""
    return _BLANKED_BASE_MS + time.time_ns() // 1_000_000


def _text(column: str | bytes) -> str:
    """Drivers return bytes if the column's collation is binary."""
    return column if isinstance(column, str) else column.decode()
