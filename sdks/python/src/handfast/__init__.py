"""Handfast: transactions over databases and services, locks, and events."""

from .barrier import LATER, Call, Refused
from .branches import Branches, sql
from .client import AsyncHandfast, Handfast
from .errors import (
    Aborted,
    AlreadyCommitted,
    BadRequest,
    Broken,
    Busy,
    Forbidden,
    HandfastError,
    LockHeld,
    LockLost,
    NotFound,
    NotHandfast,
    ProblemError,
    TooLate,
    Unknown,
    Unreachable,
)
from .events import Event, NewEvent
from .fence import Fence, FencedOff
from .lock import AsyncLock, Lock
from .outcome import Committed, Started
from .read_model import AsyncReadModel, ReadModel
from .transaction import AsyncOutbox, AsyncTransaction, Outbox, Transaction

__all__ = [
    "LATER",
    "Aborted",
    "AlreadyCommitted",
    "AsyncHandfast",
    "AsyncLock",
    "AsyncOutbox",
    "AsyncReadModel",
    "AsyncTransaction",
    "BadRequest",
    "Branches",
    "Broken",
    "Busy",
    "Call",
    "Committed",
    "Event",
    "Fence",
    "FencedOff",
    "Forbidden",
    "Handfast",
    "HandfastError",
    "Lock",
    "LockHeld",
    "LockLost",
    "NewEvent",
    "NotFound",
    "NotHandfast",
    "Outbox",
    "ProblemError",
    "ReadModel",
    "Refused",
    "Started",
    "TooLate",
    "Transaction",
    "Unknown",
    "Unreachable",
    "sql",
]
