"""The JSON of the API, under the names that /openapi.json gives it and explains."""

# Made by sdks/generate.py from docs/openapi.json. Do not edit.
# ruff: noqa: E501
# fmt: off

from typing import Any, Literal, NotRequired, TypedDict


class AbortReason(TypedDict):
    body: NotRequired[Any]
    branch: NotRequired[str]
    code: str
    cure: NotRequired[str]
    message: str
    retryable: bool


AckWhen = Literal["decided", "applied"]


LockMode = Literal["exclusive", "shared"] | dict[str, Any]


class AdvanceClock(TypedDict):
    by_ms: int


Expect = Literal["none", "exists", "any"] | int


class Fence(TypedDict):
    lock: str
    token: int


class AppendedEvents(TypedDict):
    position: int
    repeated: NotRequired[bool]
    versions: dict[str, int]


class Asking(TypedDict):
    attempts: int
    last_answer: NotRequired[str]
    next_attempt_at_ms: NotRequired[int]
    resource: str


AuditResult = Literal["done", "accepted", "refused", "unknown"]


class BarrierRow(TypedDict):
    branch: str
    gid: str


IfUnknown = Literal["run", "refuse"]


Decide = Literal["log", "three_phase", "paxos"]


TransactionIsolation = Literal["snapshot", "serializable"]


Wait = Literal["outcome", "none"]


class BoundStatement(TypedDict):
    params: list[str]
    text: str


Compensation = Literal["easy", "hard", "none"]


Isolation = Literal["read_committed", "repeatable_read", "serializable"]


WrittenKind = Literal["prepare", "step", "deliver", "wait"]


class StepLimit(TypedDict, total=False):
    concurrency: int
    rate: str


OnExhausted = Literal["abort", "pause"]


OnRefusal = Literal["abort", "continue"]


OnTimeout = Literal["abort", "continue"]


Require = str | dict[str, Any]


class Retry(TypedDict, total=False):
    attempts: int
    call: str
    call_ms: int
    cap: str
    cap_ms: int
    first: str
    first_ms: int
    within: str
    within_ms: int


Statement = list[Any]


Unused = Literal["drop"]


When = Literal["committed", "aborted"]


WithoutOutput = Literal["wait", "continue"]


BranchKind = Literal["prepare", "step", "deliver"]


BranchState = Literal["waiting", "working", "done", "undone", "skipped", "not-done", "prepared", "read-only", "refused", "in-doubt", "stuck", "finished", "heuristic", "resolved"]


Skipped = Literal["if", "cancelled"]


class BulkDone(TypedDict):
    already: NotRequired[list[str]]
    dry_run: NotRequired[bool]
    next: NotRequired[str]
    refused: NotRequired[dict[str, str]]
    taken: list[str]
    unchecked: NotRequired[list[str]]
    unknown: NotRequired[list[str]]
    warnings: NotRequired[dict[str, str]]


class CallAttempt(TypedDict):
    answer: NotRequired[str]
    call: str
    in_progress: NotRequired[bool]
    took_ms: NotRequired[int]


class SentCall(TypedDict):
    body: NotRequired[str]
    call: str
    idempotency_key: str
    params: NotRequired[list[list[Any]]]


class CancelDelivery(TypedDict):
    branch: str


class RecoveryPoint(TypedDict):
    data: NotRequired[Any]
    name: str


class ClockTime(TypedDict):
    now_ms: int


KeyEnd = Literal["done", "failed", "retry", "unknown"]


class StoredResponse(TypedDict):
    base64: NotRequired[bool]
    body: NotRequired[str]
    headers: NotRequired[dict[str, str]]
    omitted: NotRequired[bool]
    status: int


class StepFailure(TypedDict):
    at_ms: int
    branch: str
    failed_attempts: int
    function: NotRequired[str]
    is_current: NotRequired[bool]
    message: str
    resource: str
    stack: NotRequired[str]
    verb: str
    worker: NotRequired[str]


class CutResource(TypedDict, total=False):
    begin: list[str]
    position: int
    snapshot: str


ReleaseLocks = Literal["at_end", "before_deliveries"]


RowPurpose = Literal["blank", "delete"]


class EventFailed(TypedDict):
    lease: str
    position: int
    reason: str


class EventQuery(TypedDict, total=False):
    tags: list[str]
    types: list[str]


class EventsDone(TypedDict):
    lease: str
    positions: NotRequired[list[int]]
    release: NotRequired[bool]


class StreamState(TypedDict):
    closed: NotRequired[bool]
    first: int
    last: int
    name: str


RawJson = Any


class FieldError(TypedDict):
    message: str
    missing: NotRequired[str]
    pointer: str


FindingLevel = Literal["ok", "warning", "error"]


class OpenRuns(TypedDict):
    looping: int
    overdue: int
    running: int


class FlowAction(TypedDict):
    error: NotRequired[str]
    gid: str
    state: str


class FlowExpectation(TypedDict, total=False):
    all_of: list[str]
    one_of: list[str]
    within_ms: int


class FlowEvent(TypedDict):
    at_ms: int
    causationid: NotRequired[str]
    cause: NotRequired[int]
    clock: int
    concurrent: list[int]
    id: str
    position: int
    source: NotRequired[str]
    stream: str
    type: str


FlowMode = Literal["one_of", "all_of"]


FlowState = Literal["running", "completed", "compensated", "overdue", "looping"]


GroupGivesUp = Literal["park", "skip"]


GroupKey = Literal["stream"] | dict[str, Any]


GroupStart = Literal["start", "end"] | int


Health = Literal["unknown", "up", "down"]


class Scope(TypedDict, total=False):
    prefixes: list[str]
    resources: list[str]
    sagas: list[str]


KeyOp = dict[str, Any]


class Lease(TypedDict):
    lease: str
    lock: str
    token: int
    ttl_ms: int
    waited_ms: NotRequired[int]


ListOrder = Literal["changed", "gid"]


MessageFormat = Literal["structured", "binary", "plain"]


Outcome = Literal["committed", "aborted", "unknown"]


class ProjectionProgress(TypedDict):
    error: NotRequired[str]
    live: NotRequired[bool]
    position: int
    version: int


class QueueOptions(TypedDict, total=False):
    concurrency: int
    key: str


class QueuedRun(TypedDict):
    behind: NotRequired[str]
    delayed_until_ms: NotRequired[int]
    key: NotRequired[str]
    locks: list[str]
    on_hold: NotRequired[bool]
    since_ms: int


ReceiptStatus = Literal["taken", "kept", "repeated", "ignored"]


class RenewEvents(TypedDict):
    lease: str


class RenewKey(TypedDict):
    lease_ms: NotRequired[int]
    owner: str


class RenewLeases(TypedDict):
    leases: list[str]
    ttl_ms: NotRequired[int]


class RenewedLeases(TypedDict):
    lost: NotRequired[dict[str, str]]
    renewed: dict[str, int]


ReplyOp = Literal["do", "undo"]


ReplyResult = Literal["done", "refused"]


class ReportDecided(TypedDict):
    decided: dict[str, list[int]]
    gid_prefix: str
    secret: str


ResponseRule = int | str


class ResultSet(TypedDict):
    columns: list[str]
    rows: list[list[Any]]


class SagaLine(TypedDict):
    applied_at_ms: int
    description: NotRequired[str]
    name: str
    versions: list[int]


class Scan(TypedDict):
    above: NotRequired[int]
    after: NotRequired[str]
    below: NotRequired[int]
    limit: NotRequired[int]
    op: Literal["scan"]
    prefix: str
    rows: NotRequired[int]


class Session(TypedDict):
    begin: list[str]
    close: bool
    commit: NotRequired[list[str]]
    database: str
    id: str
    prepare: list[str]
    reset: NotRequired[list[str]]
    rollback: list[str]


SessionKind = Literal["session"]


State = Literal["preparing", "running", "held", "deciding", "committing", "aborting", "committed", "aborted", "mixed"]


class StuckAt(TypedDict):
    branch: NotRequired[str]
    last_answer: str
    resource: str


class TakeCut(TypedDict):
    keep_ms: NotRequired[int]
    resources: list[str]
    timeout_ms: NotRequired[int]


class TakeEvents(TypedDict, total=False):
    lease_ms: int
    limit: int
    request: str
    upcast: str
    wait_ms: int
    worker: str


class TakeSessionLease(TypedDict):
    deadline_ms: NotRequired[int]
    local: NotRequired[str]
    resources: list[str]


Ticket = str


WaitingFor = Literal["signal", "time", "reply"]


class WorkerCall(TypedDict):
    attempt: int
    body: str
    branch: str
    gid: str
    headers: dict[str, str]
    key: str
    lease: str
    saga: str
    step: str
    timeout_ms: int
    verb: str
    version: int


class WorkerException(TypedDict, total=False):
    message: str
    stack: str
    type: str


WorkerOutcome = Literal["done", "refused", "failed", "not_started"]


WorkerStopReason = Literal["aborted", "timeout", "lost"]


class AcquireLock(TypedDict, total=False):
    delay_ms: int
    mode: LockMode
    owner: str
    request: str
    ttl_ms: int
    wait_ms: int


class LockHolder(TypedDict):
    expires_in_ms: NotRequired[int]
    granted_at_ms: int
    lost: NotRequired[bool]
    mode: NotRequired[LockMode]
    owner: str
    token: int
    transaction: NotRequired[bool]


class StreamCheck(TypedDict):
    expect: Expect
    stream: str


class AuditEntry(TypedDict):
    arguments: NotRequired[dict[str, str]]
    at_ms: int
    by: str
    code: NotRequired[str]
    command: str
    id: int
    reason: NotRequired[str]
    request_id: NotRequired[str]
    result: AuditResult
    taken: NotRequired[list[str]]
    target: NotRequired[str]


class EndedSteps(TypedDict):
    ended_for_ms: int
    rows: list[BarrierRow]


class BeginKey(TypedDict, total=False):
    caller: str
    fingerprint: dict[str, str]
    former_caller: str
    if_unknown: IfUnknown
    lease_ms: int
    look: bool
    request: str
    retain_ms: int
    wait_ms: int
    worker: str


class RunSaga(TypedDict, total=False):
    ack: AckWhen
    delay: str
    delay_ms: int
    gid: str
    input: Any
    labels: dict[str, str]
    version: int
    wait: Wait


class BoundSession(TypedDict):
    begin: list[BoundStatement]
    decide: list[BoundStatement]
    prepare: list[BoundStatement]


class StepOptions(TypedDict, total=False):
    limit: StepLimit
    on_exhausted: OnExhausted


class TimelineEntry(TypedDict):
    at_ms: int
    attempt: NotRequired[CallAttempt]
    begins_polling: NotRequired[bool]
    branch: NotRequired[str]
    call: NotRequired[str]
    committed: NotRequired[bool]
    detail: NotRequired[str]
    position: NotRequired[int]
    results: NotRequired[dict[str, str]]
    took_ms: NotRequired[int]
    tries: NotRequired[int]
    what: str


class CheckpointKey(TypedDict):
    owner: str
    point: RecoveryPoint


class KeyRun(TypedDict):
    attempt: int
    lease_ms: int
    owner: str
    points: NotRequired[list[RecoveryPoint]]
    scope: str


class CompleteKey(TypedDict):
    end: NotRequired[KeyEnd]
    owner: str
    response: NotRequired[StoredResponse]


class KeyReplay(TypedDict):
    done_at_ms: int
    expires_at_ms: int
    response: StoredResponse


class CurrentStep(TypedDict):
    branch: str
    failure: NotRequired[StepFailure]
    verb: str


class Cut(TypedDict):
    expires_at_ms: int
    id: str
    resources: dict[str, CutResource]


class EndedStepsQuery(TypedDict):
    ended_for_ms: int
    purpose: NotRequired[RowPurpose]
    rows: list[BarrierRow]
    sagas: list[str]


class QueryCheck(TypedDict):
    after: NotRequired[int]
    query: list[EventQuery]


class ReadEvents(TypedDict, total=False):
    after: int
    backwards: bool
    before: int
    correlationid: str
    limit: int
    prefix: str
    query: list[EventQuery]
    rows: int
    since_ms: int
    stream: str
    tags: list[str]
    types: list[str]
    until_ms: int
    upcast: str


class FailedCheck(TypedDict):
    detail: str
    field: str
    position: NotRequired[int]
    stream: NotRequired[StreamState]


class FailedItem(TypedDict):
    attempts: NotRequired[int]
    id: str
    index: int
    item: NotRequired[RawJson]
    last_answer: NotRequired[str]
    output: NotRequired[RawJson]
    refused: NotRequired[bool]
    stuck: NotRequired[bool]


class NewEvent(TypedDict):
    data: NotRequired[RawJson]
    id: NotRequired[str]
    metadata: NotRequired[RawJson]
    personal: NotRequired[dict[str, RawJson]]
    schema_version: NotRequired[int]
    stream: str
    tags: NotRequired[list[str]]
    time: NotRequired[str]
    type: str


class SendSignal(TypedDict):
    data: NotRequired[RawJson]
    name: str


class Snapshot(TypedDict):
    at_ms: int
    first: int
    format: str
    position: int
    state: RawJson
    subjects: NotRequired[list[str]]
    version: int


class StoredEvent(TypedDict):
    at_ms: int
    data: NotRequired[RawJson]
    id: NotRequired[str]
    metadata: NotRequired[RawJson]
    personal: NotRequired[dict[str, RawJson]]
    position: int
    schema_version: NotRequired[int]
    stream: str
    tags: NotRequired[list[str]]
    time: NotRequired[str]
    type: str
    version: int


class SagaFinding(TypedDict):
    better: NotRequired[str]
    branch: NotRequired[str]
    code: str
    level: FindingLevel
    message: str


class FlowExpected(TypedDict):
    after: int
    due_at_ms: int
    missing: list[str]
    mode: FlowMode
    overdue: bool


class FlowRunSummary(TypedDict):
    correlationid: str
    flow: str
    missing: list[str]
    started_at_ms: int
    state: FlowState
    updated_at_ms: int


class GroupRetry(TypedDict, total=False):
    attempts: int
    cap_ms: int
    first_ms: int
    then: GroupGivesUp


class Resource(TypedDict):
    call_timeout_ms: NotRequired[int]
    calls: int
    foreign: NotRequired[int]
    health: Health
    kind: str
    last_fault: NotRequired[str]
    name: str
    oldest_in_doubt_ms: NotRequired[int]
    peer: NotRequired[str]
    prepared: NotRequired[int]
    scanned_at_ms: NotRequired[int]
    stuck: NotRequired[int]
    unfit: NotRequired[str]


class Identity(TypedDict):
    dev: NotRequired[bool]
    expires_at_ms: NotRequired[int]
    name: NotRequired[str]
    role: str
    scope: NotRequired[Scope]
    tokens: bool
    without_payloads: NotRequired[bool]


class ListFilter(TypedDict, total=False):
    after: str
    error: str
    label: list[str]
    limit: int
    order: ListOrder
    prefix: str
    resource: str
    saga: str
    since_ms: int
    state: str
    until_ms: int
    waiting: bool


class Message(TypedDict, total=False):
    causationid: str
    correlationid: str
    data: Any
    format: MessageFormat
    headers: dict[str, str]
    key: str
    path: str
    subject: str
    to: str
    type: str


class Receipt(TypedDict):
    branch: str
    differs: NotRequired[bool]
    gid: str
    status: ReceiptStatus
    unused_as: NotRequired[str]


class SendReply(TypedDict):
    branch: str
    op: NotRequired[ReplyOp]
    output: NotRequired[RawJson]
    reason: NotRequired[str]
    result: NotRequired[ReplyResult]


class Responses(TypedDict, total=False):
    done: list[ResponseRule]
    in_progress: list[ResponseRule]
    refused: list[ResponseRule]
    retry: list[ResponseRule]


ShardOp = KeyOp | Scan


class SessionBranch(TypedDict):
    kind: SessionKind
    name: str
    resource: str


Waiting = TypedDict("Waiting", {
    "branch": NotRequired[str],
    "for": WaitingFor,
    "signal": NotRequired[str],
    "signals": NotRequired[list[str]],
    "since_ms": int,
    "until_ms": NotRequired[int],
})


class WorkerResult(TypedDict):
    body: NotRequired[str]
    exception: NotRequired[WorkerException]
    function: NotRequired[str]
    given_back: NotRequired[bool]
    lease: str
    needs_undo: NotRequired[bool]
    outcome: WorkerOutcome
    retry_after_ms: NotRequired[int]


class WorkerStop(TypedDict):
    lease: str
    reason: WorkerStopReason


class LockHeld(TypedDict):
    expires_in_ms: NotRequired[int]
    holders: list[LockHolder]
    name: str
    place: int


class AuditPage(TypedDict):
    entries: list[AuditEntry]
    next: NotRequired[str]


class UnguardedSession(TypedDict):
    begin: list[str]
    bound: NotRequired[BoundSession]
    decide: list[str]
    guard: list[str]
    prepare: list[str]


EventCheck = StreamCheck | QueryCheck


class ItemsView(TypedDict):
    applied: int
    count: int
    done: int
    failed: int
    failures: NotRequired[list[FailedItem]]
    not_done: int


class EventPage(TypedDict):
    events: list[StoredEvent]
    next: int


class StreamPage(TypedDict):
    events: list[StoredEvent]
    next: NotRequired[int]
    stream: StreamState


class TakenEvent(TypedDict):
    event: StoredEvent
    key: str
    tries: NotRequired[int]


class FlowRun(TypedDict):
    action: NotRequired[FlowAction]
    correlationid: str
    events: list[FlowEvent]
    expected: list[FlowExpected]
    flow: str
    left_out: int
    loop: NotRequired[list[str]]
    started_at_ms: int
    state: FlowState
    updated_at_ms: int
    was_overdue: bool


class FlowRunList(TypedDict):
    next: NotRequired[str]
    runs: list[FlowRunSummary]


GroupSettings = TypedDict("GroupSettings", {
    "from": GroupStart,
    "key": GroupKey,
    "prefix": str,
    "retry": GroupRetry,
    "stop_loops": bool,
    "tags": list[str],
    "types": list[str],
}, total=False)


class Erase(TypedDict, total=False):
    dry_run: bool
    filter: ListFilter
    gid: str
    reason: str


class OnOverdue(TypedDict, total=False):
    message: Message
    resource: str
    run: str


class CallObject(TypedDict, total=False):
    body: Any
    call: str
    headers: dict[str, str]
    message: Message
    responses: Responses
    sql: list[Statement]


class CallView(TypedDict):
    body: NotRequired[Any]
    call: str
    headers: NotRequired[list[str]]
    missing: NotRequired[str]
    responses: NotRequired[Responses]
    sent: NotRequired[SentCall]
    sql: NotRequired[list[str]]
    verb: str


class Defaults(TypedDict, total=False):
    on_exhausted: OnExhausted
    release_locks: ReleaseLocks
    responses: Responses
    retry: Retry
    steps: dict[str, StepOptions]
    undo_retry: Retry


class Poll(TypedDict):
    call: NotRequired[str]
    every: NotRequired[str]
    every_ms: NotRequired[int]
    responses: Responses
    within: NotRequired[str]
    within_ms: NotRequired[int]


class LeasedWork(TypedDict):
    deadline: int
    is_decide_sent: NotRequired[bool]
    secret: str
    sessions: NotRequired[list[SessionBranch]]


class TransactionLine(TypedDict):
    changed_at_ms: int
    gid: str
    labels: NotRequired[dict[str, str]]
    queued: NotRequired[QueuedRun]
    resources: list[str]
    restarted: NotRequired[bool]
    saga: NotRequired[str]
    state: State
    steps: NotRequired[list[CurrentStep]]
    stuck: NotRequired[bool]
    stuck_at: NotRequired[list[StuckAt]]
    waiting: NotRequired[list[Waiting]]


class WorkerPoll(TypedDict):
    capacity: NotRequired[int]
    results: NotRequired[list[WorkerResult]]
    running: NotRequired[list[str]]
    sagas: NotRequired[list[str]]
    silent_ms: NotRequired[int]
    stopping: NotRequired[bool]
    take: NotRequired[int]
    take_by_step: NotRequired[dict[str, int]]
    wait_ms: NotRequired[int]
    wants_other_leases: NotRequired[bool]
    worker: str


class WorkerOrders(TypedDict):
    calls: list[WorkerCall]
    lease_ms: int
    other_leases: NotRequired[list[str]]
    send_again: list[str]
    stop: list[WorkerStop]
    takes_function_names: NotRequired[bool]
    takes_given_back: NotRequired[bool]
    takes_retry_after: NotRequired[bool]


class SessionTemplate(TypedDict):
    decide: NotRequired[list[str]]
    decide_alone: NotRequired[list[str]]
    letter: str
    quick_begin: NotRequired[list[str]]
    session: Session
    unguarded: NotRequired[UnguardedSession]


class AppendEvents(TypedDict, total=False):
    checks: list[EventCheck]
    events: list[NewEvent]
    expect: Expect
    fence: Fence


class TakenEvents(TypedDict):
    events: list[TakenEvent]
    lease: NotRequired[str]
    lease_ms: NotRequired[int]


class FlowDefinition(TypedDict):
    compensated: NotRequired[list[str]]
    completed: NotRequired[list[str]]
    description: NotRequired[str]
    expect: NotRequired[dict[str, FlowExpectation]]
    flow: str
    on_overdue: NotRequired[OnOverdue]
    start: str


Call = str | CallObject


BranchView = TypedDict("BranchView", {
    "accept": NotRequired[str],
    "after": NotRequired[list[str]],
    "attempts": NotRequired[int],
    "calls": NotRequired[list[CallView]],
    "cure": NotRequired[str],
    "failed_rule": NotRequired[str],
    "for_each": NotRequired[str],
    "id": str,
    "if": NotRequired[str],
    "items": NotRequired[ItemsView],
    "joined_by": NotRequired[str],
    "kind": NotRequired[BranchKind],
    "last_answer": NotRequired[str],
    "last_status": NotRequired[int],
    "name": str,
    "next_attempt_at_ms": NotRequired[int],
    "no_return": NotRequired[bool],
    "not_called": NotRequired[str],
    "on_refusal": NotRequired[OnRefusal],
    "output": NotRequired[Any],
    "output_json": NotRequired[str],
    "refusal": NotRequired[AbortReason],
    "require": NotRequired[str],
    "resource": str,
    "session": NotRequired[bool],
    "signal": NotRequired[str],
    "signals": NotRequired[list[str]],
    "skipped": NotRequired[Skipped],
    "state": BranchState,
    "wait": NotRequired[bool],
    "waiting": NotRequired[Waiting],
    "waits_for": NotRequired[str],
    "warning": NotRequired[str],
    "when": NotRequired[When],
    "without_output": NotRequired[WithoutOutput],
})


class AbortTransaction(TypedDict, total=False):
    leased: LeasedWork
    reason: str
    retryable: bool


class CommitTransaction(TypedDict, total=False):
    ack: AckWhen
    joined: list[str]
    leased: LeasedWork
    own_commits: list[str]
    owner: str
    reason: str


class OpenLeased(TypedDict):
    leased: LeasedWork
    owner: str


class TransactionPage(TypedDict):
    next: NotRequired[str]
    recheck: NotRequired[str]
    transactions: list[TransactionLine]
    unchecked: NotRequired[list[str]]


class SessionLease(TypedDict):
    deadline_ms: int
    first_number: int
    gid_prefix: str
    last_number: int
    secret: str
    sessions: dict[str, SessionTemplate]
    unavailable: NotRequired[list[str]]
    usable_ms: int


class Flow(TypedDict):
    behind: int
    definition: FlowDefinition
    name: str
    open: OpenRuns
    trouble: NotRequired[str]
    updated_at_ms: int
    warnings: NotRequired[list[SagaFinding]]


class Ask(TypedDict):
    call: Call
    resource: str


Branch = TypedDict("Branch", {
    "absent_is_undone": NotRequired[bool],
    "accept": NotRequired[str],
    "after": NotRequired[list[str]],
    "at_once": NotRequired[int],
    "cancel": NotRequired[Call],
    "checks": NotRequired[list[EventCheck]],
    "compensation": NotRequired[Compensation],
    "confirm": NotRequired[Call],
    "delay": NotRequired[str],
    "delay_ms": NotRequired[int],
    "do": NotRequired[Call],
    "events": NotRequired[list[NewEvent]],
    "expect": NotRequired[Expect],
    "fence": NotRequired[Fence],
    "for_each": NotRequired[str],
    "id": NotRequired[str],
    "if": NotRequired[str],
    "isolation": NotRequired[Isolation],
    "keys": NotRequired[list[ShardOp]],
    "kind": NotRequired[WrittenKind],
    "limit": NotRequired[StepLimit],
    "lock_timeout": NotRequired[str],
    "lock_timeout_ms": NotRequired[int],
    "message": NotRequired[Message],
    "name": str,
    "no_return": NotRequired[bool],
    "on_exhausted": NotRequired[OnExhausted],
    "on_refusal": NotRequired[OnRefusal],
    "on_timeout": NotRequired[OnTimeout],
    "order_key": NotRequired[str],
    "poll": NotRequired[Poll],
    "read": NotRequired[ReadEvents],
    "reply_within": NotRequired[str],
    "reply_within_ms": NotRequired[int],
    "require": NotRequired[Require],
    "resource": NotRequired[str],
    "responses": NotRequired[Responses],
    "retry": NotRequired[Retry],
    "signal": NotRequired[str],
    "signals": NotRequired[list[str]],
    "sql": NotRequired[list[Statement]],
    "statement_timeout": NotRequired[str],
    "statement_timeout_ms": NotRequired[int],
    "try": NotRequired[Call],
    "undo": NotRequired[Call],
    "undo_retry": NotRequired[Retry],
    "until": NotRequired[str],
    "unused": NotRequired[Unused],
    "when": NotRequired[When],
    "within": NotRequired[str],
    "within_ms": NotRequired[int],
    "without_output": NotRequired[WithoutOutput],
})


class Transaction(TypedDict):
    asking: NotRequired[Asking]
    branches: NotRequired[list[BranchView]]
    deadline_at_ms: NotRequired[int]
    decide: NotRequired[Decide]
    decided_at_ms: NotRequired[int]
    erased: NotRequired[bool]
    gid: str
    input: NotRequired[Any]
    join: NotRequired[Ticket]
    joinable: NotRequired[bool]
    labels: NotRequired[dict[str, str]]
    later_try: NotRequired[str]
    locks: NotRequired[list[str]]
    outcome: Outcome
    parent: NotRequired[str]
    past_no_return: NotRequired[bool]
    queued: NotRequired[QueuedRun]
    reason: NotRequired[AbortReason]
    restart_of: NotRequired[str]
    restarted_as: NotRequired[str]
    results: NotRequired[dict[str, list[ResultSet]]]
    saga: NotRequired[str]
    sessions: NotRequired[dict[str, Session]]
    state: State
    step_failures: NotRequired[list[StepFailure]]
    stuck: NotRequired[bool]
    timeline: NotRequired[list[TimelineEntry]]
    trace_id: NotRequired[str]
    waiting: NotRequired[list[Waiting]]


class FlowList(TypedDict):
    flows: list[Flow]


class BeginTransaction(TypedDict, total=False):
    ack: AckWhen
    ask: Ask
    branches: list[Branch]
    deadline: str
    deadline_ms: int
    decide: Decide
    gid: str
    hold: bool
    input: Any
    isolation: TransactionIsolation
    joinable: bool
    labels: dict[str, str]
    lock_wait: str
    lock_wait_ms: int
    locks: list[str]
    open: bool
    owner: str
    sessions: dict[str, str]
    timeout: str
    timeout_ms: int
    wait: Wait


class SagaDefinition(TypedDict):
    branches: list[Branch]
    deadline: NotRequired[str]
    deadline_ms: NotRequired[int]
    defaults: NotRequired[Defaults]
    description: NotRequired[str]
    edition: NotRequired[int]
    input: NotRequired[Any]
    isolation: NotRequired[TransactionIsolation]
    labels: NotRequired[dict[str, str]]
    lock_wait: NotRequired[str]
    lock_wait_ms: NotRequired[int]
    locks: NotRequired[list[str]]
    name: str
    queue: NotRequired[QueueOptions]
    timeout: NotRequired[str]
    timeout_ms: NotRequired[int]
    version: int


class Problem(TypedDict):
    branch: NotRequired[str]
    code: str
    cure: NotRequired[str]
    detail: str
    differs: NotRequired[list[str]]
    failed_checks: NotRequired[list[FailedCheck]]
    field_errors: NotRequired[list[FieldError]]
    lock: NotRequired[LockHeld]
    prefixes: NotRequired[list[str]]
    retryable: NotRequired[bool]
    status: int
    title: str
    transaction: NotRequired[Transaction]
    type: str


class Saga(TypedDict):
    applied_at_ms: int
    definition: SagaDefinition
    findings: NotRequired[list[SagaFinding]]
