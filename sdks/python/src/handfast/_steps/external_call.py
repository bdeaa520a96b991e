"""A call of an external step, whose functions run under a lease, and outside any transaction."""

from __future__ import annotations

import contextlib
import functools
import logging
from collections.abc import Awaitable, Callable

from .._call import Call
from .._sagas.functions import BadInput
from ..barrier import BarrierError, Settled, _Row, _settle
from .row_lease import RowLease, lease_in

_log = logging.getLogger("handfast")

# The node has finished with the step, so nobody else would repeat such an undo.
_LATE_UNDO_PAUSES = (0.1, 1, 5)
# In `begun_answer` from the first attempt until a result is recorded.
_TRIED = b"tried"

Undo = Callable[[bytes | None], Awaitable[bytes]]
"""Takes the output of the do."""


class ExternalCall:
    """`run` raises `InProgress` while another attempt of the step is running."""

    def __init__(
        self, call: Call, lease: RowLease, do: Callable[[], Awaitable[bytes]], undo: Undo | None
    ) -> None:
        self._call, self._lease, self._do, self._undo = call, lease, do, undo
        self._has_begun, self._was_tried = True, False

    async def run(self) -> Settled:
        with contextlib.closing(self._lease):
            row = await self._lease.acquire(self._has_work, self._begin)
            if not self._lease.is_held(row):
                return self._recorded(row)
            if self._call.kind == "undo":
                return await self._run_undo(_output_in(row))
            if row.begun == "refused":
                await self._take_back(None)
                return self._recorded(row)
            return await self._run_do()

    def _has_work(self, row: _Row) -> bool:
        return row.ended is None and (self._call.kind == "undo" or row.begun in (None, "refused"))

    def _begin(self, row: _Row) -> None:
        if self._call.kind == "undo":
            row.begun = row.begun or "barred"
        elif row.begun is None:
            self._was_tried, row.begun_answer = row.begun_answer is not None, _TRIED

    def _recorded(self, row: _Row) -> Settled:
        settled = row.meet(self._call.kind)
        assert settled
        return settled

    async def _run_do(self) -> Settled:
        async def do() -> bytes:
            try:
                return await self._do()
            except BadInput:
                # An earlier attempt may have had other types, and so its effect.
                self._has_begun = self._was_tried
                raise

        try:
            result = await _settle(do)
        except BaseException as error:
            if not ((settled := await self._end_do(None)) and isinstance(error, Exception)):
                raise
            _log.exception("a late attempt of %s/%s has failed", self._call.gid, self._call.branch)
        else:
            settled = await self._end_do(result)
        assert settled
        return settled

    async def _end_do(self, result: Settled | None) -> Settled | None:
        """Returns the step's result, if it has one."""
        row, was_first, was_held = await self._lease.update(functools.partial(self._record, result))
        output = result.body if result and result.state == "done" else None
        if row.begun is None:
            return None
        if self._lease.is_held(row):
            await self._take_back(output)
        elif not (was_held or (was_first and row.begun == "done")):
            return await self._repair(output)
        return self._recorded(row)

    def _record(self, result: Settled | None, row: _Row) -> tuple[_Row, bool, bool]:
        """Keeps the lease if an undo must follow."""
        is_first, is_held = row.begun is None, self._lease.is_held(row)
        if is_first and result:
            row.record("do", result)
        if row.begun in (None, "done"):
            self._lease.remove(row)
        elif is_held and not (self._undo and (self._has_begun or not is_first)):
            row.ended, row.ended_answer = "empty", None
        return row, is_first, is_held

    async def _run_undo(self, output: bytes | None) -> Settled:
        result: Settled | None = None

        def record(row: _Row) -> None:
            self._lease.remove(row)
            # The holder of another lease records its own undo.
            if result and row.ended is None and lease_in(row) is None:
                row.record("undo", result)

        try:
            undo = self._undo
            result = await _settle(functools.partial(undo, output)) if undo else Settled("done")
            return result
        finally:
            await self._lease.update(record)

    async def _take_back(self, output: bytes | None) -> None:
        """An undo that the node has not asked for. Its refusal must not pass for the do's."""
        if (await self._run_undo(output)).state != "done":
            raise BarrierError("the step's undo has refused, so the step may still have its effect")

    async def _repair(self, output: bytes | None) -> Settled:
        """This attempt was taken for dead, so its effect may have come after the undo."""
        was_undone = False

        def note(row: _Row) -> None:
            nonlocal was_undone
            was_undone |= row.ended is not None

        # Only the end of another lease shows whether its holder was a do or an undo.
        acquire = functools.partial(self._lease.acquire, lambda _: True, note, waits=True)
        row = await acquire()
        if row.begun == "done" and not was_undone:
            await self._lease.update(self._lease.remove)
            return self._recorded(row)
        name, output = f"{self._call.gid}/{self._call.branch}", output or _output_in(row)
        _log.warning("an attempt of %s has outlived its lease, so it is undone now", name)
        for pause in _LATE_UNDO_PAUSES:
            try:
                await self._take_back(output)
                break
            except Exception:
                _log.exception("the undo of a late attempt of %s has failed", name)
            await self._lease.sleep(pause)
            await acquire()
        else:
            await self._take_back(output)
        return self._recorded(row) if row.begun == "refused" else Settled("late")


def _output_in(row: _Row) -> bytes | None:
    return row.begun_answer if row.begun == "done" else None
