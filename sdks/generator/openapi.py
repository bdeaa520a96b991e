"""Reads the schemas of docs/openapi.json."""

import json
from collections.abc import Iterable, Iterator
from graphlib import TopologicalSorter
from typing import Any

from . import ROOT

Schema = dict[str, Any]

_DOCUMENT = json.loads((ROOT / "docs/openapi.json").read_text(encoding="utf-8"))
SCHEMAS: dict[str, Schema] = _DOCUMENT["components"]["schemas"]

# The bodies that the SDKs send and read. The schemas that these refer to need no entry.
BODIES = (
    # Transactions and sessions
    "AbortTransaction",
    "BeginTransaction",
    "BulkDone",
    "CancelDelivery",
    "CommitTransaction",
    "Cut",
    "Erase",
    "OpenLeased",
    "Problem",
    "Receipt",
    "ReportDecided",
    "SendReply",
    "SendSignal",
    "SessionLease",
    "TakeCut",
    "TakeSessionLease",
    "TransactionPage",
    # Sagas and workers
    "EndedSteps",
    "EndedStepsQuery",
    "RunSaga",
    "Saga",
    "SagaLine",
    "WorkerOrders",
    "WorkerPoll",
    # Events
    "AppendEvents",
    "AppendedEvents",
    "EventFailed",
    "EventPage",
    "EventsDone",
    "GroupSettings",
    "ProjectionProgress",
    "RenewEvents",
    "StreamPage",
    "TakeEvents",
    "TakenEvents",
    # Locks and idempotency keys
    "AcquireLock",
    "BeginKey",
    "CheckpointKey",
    "CompleteKey",
    "KeyReplay",
    "KeyRun",
    "Lease",
    "RenewKey",
    # The node
    "AdvanceClock",
    "ClockTime",
    "Identity",
    "Resource",
)


def referenced_name(schema: Schema) -> str | None:
    """The name of the schema that `$ref` points to."""
    return schema["$ref"].rpartition("/")[2] if "$ref" in schema else None


def with_dependencies(names: Iterable[str]) -> list[str]:
    """The names, and those of all schemas that they refer to. Each follows its dependencies."""
    dependencies: dict[str, list[str]] = {}
    pending = list(names)
    while pending:
        name = pending.pop()
        if name not in dependencies:
            dependencies[name] = list(_references(SCHEMAS[name]))
            pending += dependencies[name]
    return list(TopologicalSorter(dict(sorted(dependencies.items()))).static_order())


def _references(tree: Any) -> Iterator[str]:
    if isinstance(tree, dict):
        if name := referenced_name(tree):
            yield name
        tree = list(tree.values())
    if isinstance(tree, list):
        for child in tree:
            yield from _references(child)
