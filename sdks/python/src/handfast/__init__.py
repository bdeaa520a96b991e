"""Handfast: transactions over databases and services, locks, and events."""

from ._client.erasure import Erasure
from ._local.enclosing import outside_transaction
from ._serving.call_hook import CallInfo
from .barrier import LATER, Call, Refused
from .branches import Branches, sql
from .cancellation import Cancellation, Cancelled, current_cancellation
from .client import AsyncHandfast, Handfast
from .cut import AsyncSnapshot, Snapshot
from .decider import AsyncRepository, Repository, Snapshots
from .errors import (
    Aborted,
    AlreadyCommitted,
    BadRequest,
    Broken,
    Busy,
    Forbidden,
    HandfastError,
    JoinRefused,
    LockHeld,
    LockLost,
    MissingHandlers,
    NotFound,
    NotHandfast,
    Paused,
    ProblemError,
    RetryLater,
    TooLate,
    Unknown,
    Unreachable,
)
from .events import Event, NewEvent
from .fence import Fence, FencedOff
from .joining import AsyncJoined, Joined
from .lock import AsyncLock, Lock
from .outcome import Committed, Started
from .participant import AsyncParticipant, Emit, Incoming, Participant
from .read_model import AsyncReadModel, ReadModel
from .run import AsyncRun, Run
from .saga import Saga
from .template import Template, TemplateWarning, literal
from .transaction import AsyncOutbox, AsyncTransaction, Outbox, Transaction
from .wire import StepLimit
from .with_commit import AsyncWithCommit, WithCommit
from .worker import AsyncWorker, Worker

__all__ = [
    "LATER",
    "Aborted",
    "AlreadyCommitted",
    "AsyncHandfast",
    "AsyncJoined",
    "AsyncLock",
    "AsyncOutbox",
    "AsyncParticipant",
    "AsyncReadModel",
    "AsyncRepository",
    "AsyncRun",
    "AsyncSnapshot",
    "AsyncTransaction",
    "AsyncWithCommit",
    "AsyncWorker",
    "BadRequest",
    "Branches",
    "Broken",
    "Busy",
    "Call",
    "CallInfo",
    "Cancellation",
    "Cancelled",
    "Committed",
    "Emit",
    "Erasure",
    "Event",
    "Fence",
    "FencedOff",
    "Forbidden",
    "Handfast",
    "HandfastError",
    "Incoming",
    "JoinRefused",
    "Joined",
    "Lock",
    "LockHeld",
    "LockLost",
    "MissingHandlers",
    "NewEvent",
    "NotFound",
    "NotHandfast",
    "Outbox",
    "Participant",
    "Paused",
    "ProblemError",
    "ReadModel",
    "Refused",
    "Repository",
    "RetryLater",
    "Run",
    "Saga",
    "Snapshot",
    "Snapshots",
    "Started",
    "StepLimit",
    "Template",
    "TemplateWarning",
    "TooLate",
    "Transaction",
    "Unknown",
    "Unreachable",
    "WithCommit",
    "Worker",
    "current_cancellation",
    "literal",
    "outside_transaction",
    "sql",
]
