"""The test mode, in which all clients of the process record their work and call no node."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from .. import json
from ..template import literal


@dataclass(frozen=True)
class RecordedDelivery:
    """A call such as `POST /mails`, or a message of a `type`. `data` is its body or data."""

    name: str
    resource: str
    call: str | None
    type: str | None
    data: Any


@dataclass(frozen=True)
class RecordedStart:
    """A run that would have started. `version` is `None` for the last one."""

    saga: str
    version: int | None
    gid: str
    input: Any
    labels: dict[str, str]


class Recorded:
    """The deliveries and starts that a node would have made, in their order."""

    def __init__(self) -> None:
        self.delivered: list[RecordedDelivery] = []
        self.started: list[RecordedStart] = []
        self._outputs: dict[str, str] = {}

    def respond(self, step: str, output: Any = None) -> None:
        """Gives each step or wait of this name its output."""
        self._outputs[step] = json.dumps(literal(output))

    def clear(self) -> None:
        """Forgets the deliveries, the starts and the outputs."""
        self.delivered.clear()
        self.started.clear()
        self._outputs.clear()

    def _output_of(self, step: str) -> Any:
        if step not in self._outputs:
            cure = f"call `recorded.respond({step!r}, output)` first"
            raise RuntimeError(f"the test mode has no output for `{step}`: {cure}")
        return json.loads(self._outputs[step])

    def _add_start(self, saga: str, body: Mapping[str, Any]) -> None:
        labels = {name: text for name, text in body.get("labels", {}).items() if text}
        start = RecordedStart(saga, body.get("version"), body["gid"], body.get("input"), labels)
        self.started.append(start)


# It is no context variable, because a framework's test client runs the application in a thread.
active: Recorded | None = None


@contextmanager
def recording() -> Iterator[Recorded]:
    """Turns the test mode on for all clients and threads, also for clients that exist already."""
    global active
    outer = active
    active = Recorded()
    try:
        yield active
    finally:
        active = outer


@contextmanager
def without_recording() -> Iterator[None]:
    """Turns the test mode off, for a test with a real node in a suite that otherwise records."""
    global active
    outer = active
    active = None
    try:
        yield
    finally:
        active = outer


def recorded() -> Recorded:
    """The current recording."""
    if active is None:
        raise RuntimeError("the test mode is off: use `recording()` or `RecordingRunner`")
    return active


def needs_node(work: str) -> RuntimeError:
    """It is no `HandfastError`, which the application might handle."""
    return RuntimeError(
        f"{work} needs a node, and the test mode only records deliveries and starts: "
        "run this test inside `handfast.testing.without_recording()`, with `handfast.testing.Node`"
    )
