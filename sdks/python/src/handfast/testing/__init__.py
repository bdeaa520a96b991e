"""For tests: a real node, or a test mode that needs none.

The node's binary is `HANDFAST_BINARY`, or else `handfast` on the PATH.
"""

from typing import Any

from .._link.test_mode import (
    Recorded,
    RecordedDelivery,
    RecordedStart,
    recorded,
    recording,
    without_recording,
)
from ._node import Node, binary
from ._process import Process
from ._sagas import SagaTest

__all__ = [
    "Node",
    "Process",
    "Recorded",
    "RecordedDelivery",
    "RecordedStart",
    "SagaTest",
    "binary",
    "recorded",
    "recording",
    "without_recording",
]


def __getattr__(name: str) -> Any:
    """`RecordingRunner` needs Django, so it is imported only when it is used."""
    if name != "RecordingRunner":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from ._django import RecordingRunner

    return RecordingRunner
