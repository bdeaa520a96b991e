"""Flows: the node follows the events of a choreography, and shows each run as a whole.

The dictionaries are the JSON of the API, and their types are those of `wire`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from typing import Literal, cast

from ._fields.templates import DefinitionStrings
from ._io import block
from ._link.node_calls import Link, escape
from .audit import because
from .wire import Flow as Flow
from .wire import FlowAction as FlowAction
from .wire import FlowDefinition as FlowDefinition
from .wire import FlowEvent as FlowEvent
from .wire import FlowExpectation as FlowExpectation
from .wire import FlowExpected as FlowExpected
from .wire import FlowList
from .wire import FlowRun as FlowRun
from .wire import FlowRunList as FlowRunList
from .wire import FlowRunSummary as FlowRunSummary
from .wire import FlowState as FlowState
from .wire import Message as Message
from .wire import OnOverdue as OnOverdue
from .wire import OpenRuns as OpenRuns
from .wire import SagaFinding as SagaFinding

Start = Literal["start", "end"] | int


class Flows:
    """The flows that a node follows: `hf.flows`."""

    def __init__(self, link: Link) -> None:
        self._flows = AsyncFlows(link)

    def apply(
        self,
        definition: FlowDefinition,
        *,
        start: Start | None = None,
        reason: str | None = None,
        literal_strings: bool | None = None,
    ) -> Flow:
        """Stores a definition. This is safe to repeat, and runs that have begun keep theirs.

        A new flow reads the events that are appended from now on, or those from `start` on.
        `literal_strings` is as for `apply_saga`.
        """
        return block(
            self._flows.apply(
                definition, start=start, reason=reason, literal_strings=literal_strings
            )
        )

    def list(self) -> list[Flow]:
        """All flows, sorted by name."""
        return block(self._flows.list())

    def get(self, name: str) -> Flow:
        """One flow, with the counts of its open runs. Raises `NotFound`."""
        return block(self._flows.get(name))

    def delete(self, name: str, *, reason: str | None = None) -> None:
        """Deletes a flow, with its runs. The events stay in the store."""
        block(self._flows.delete(name, reason=reason))

    def runs(
        self, name: str, *, state: FlowState | None = None, page_size: int = 100
    ) -> Iterator[FlowRunSummary]:
        """The runs of a flow, or those in one state. It reads a page at a time."""
        after = None
        while True:
            page = block(self._flows._page(name, state, page_size, after))
            yield from page["runs"]
            if (after := page.get("next")) is None:
                return

    def get_run(self, name: str, correlationid: str) -> FlowRun:
        """One run: its events with their causes, and what it waits for. Raises `NotFound`."""
        return block(self._flows.get_run(name, correlationid))


class AsyncFlows:
    """As `Flows`, for asyncio."""

    def __init__(self, link: Link) -> None:
        self._link = link

    async def apply(
        self,
        definition: FlowDefinition,
        *,
        start: Start | None = None,
        reason: str | None = None,
        literal_strings: bool | None = None,
    ) -> Flow:
        """As `Flows.apply`."""
        path = _path(definition["flow"])
        options = {"query": {"start": start}, "headers": because(reason)}
        body, action = dict(definition), definition.get("on_overdue")
        if action and "message" in action:
            if literal_strings is None:
                literal_strings = self._link.literal_strings_in_definitions
            message = DefinitionStrings(literal_strings).message(action["message"], "on_overdue")
            body["on_overdue"] = {**action, "message": message}
        return cast(Flow, await self._link.json("PUT", path, body, **options))

    async def list(self) -> list[Flow]:
        """As `Flows.list`."""
        listed: FlowList = await self._link.json("GET", "/v1/flows")
        return listed["flows"]

    async def get(self, name: str) -> Flow:
        """As `Flows.get`."""
        return cast(Flow, await self._link.json("GET", _path(name)))

    async def delete(self, name: str, *, reason: str | None = None) -> None:
        """As `Flows.delete`."""
        # A second attempt could delete a flow that somebody has applied in between.
        await self._link.json("DELETE", _path(name), once=True, headers=because(reason))

    async def runs(
        self, name: str, *, state: FlowState | None = None, page_size: int = 100
    ) -> AsyncIterator[FlowRunSummary]:
        """As `Flows.runs`."""
        after = None
        while True:
            page = await self._page(name, state, page_size, after)
            for run in page["runs"]:
                yield run
            if (after := page.get("next")) is None:
                return

    async def get_run(self, name: str, correlationid: str) -> FlowRun:
        """As `Flows.get_run`."""
        path = f"{_path(name)}/runs/{escape(correlationid)}"
        return cast(FlowRun, await self._link.json("GET", path))

    async def _page(
        self, name: str, state: FlowState | None, limit: int, after: str | None
    ) -> FlowRunList:
        query = {"state": state, "limit": limit, "after": after}
        return cast(FlowRunList, await self._link.json("GET", f"{_path(name)}/runs", query=query))


def _path(name: str) -> str:
    return f"/v1/flows/{escape(name)}"
