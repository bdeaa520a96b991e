"""The JSON of the API, under the names that /openapi.json gives it and explains.

A class with an underscore holds the fields that are always there, or those named like a keyword.
"""

# Made by sdks/generate.py from docs/openapi.json. Do not edit.
# ruff: noqa: E501
# fmt: off

from typing import Any, Literal, TypedDict


class _AbortReason(TypedDict):
    code: str
    message: str
    retryable: bool


class AbortReason(_AbortReason, total=False):
    body: Any
    branch: str
    cure: str


AckWhen = Literal["decided", "applied"]


LockMode = Literal["exclusive", "shared"] | dict[str, Any]


class AdvanceClock(TypedDict):
    by_ms: int


Expect = Literal["none", "exists", "any"] | int


class Fence(TypedDict):
    lock: str
    token: int


class _AppendedEvents(TypedDict):
    position: int
    versions: dict[str, int]


class AppendedEvents(_AppendedEvents, total=False):
    repeated: bool


class _Asking(TypedDict):
    attempts: int
    resource: str


class Asking(_Asking, total=False):
    last_answer: str
    next_attempt_at_ms: int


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


class _BulkDone(TypedDict):
    taken: list[str]


class BulkDone(_BulkDone, total=False):
    already: list[str]
    dry_run: bool
    next: str
    refused: dict[str, str]
    unchecked: list[str]
    unknown: list[str]
    warnings: dict[str, str]


class _CallAttempt(TypedDict):
    call: str


class CallAttempt(_CallAttempt, total=False):
    answer: str
    in_progress: bool
    took_ms: int


class _SentCall(TypedDict):
    call: str
    idempotency_key: str


class SentCall(_SentCall, total=False):
    body: str
    params: list[list[Any]]


class CancelDelivery(TypedDict):
    branch: str


class _RecoveryPoint(TypedDict):
    name: str


class RecoveryPoint(_RecoveryPoint, total=False):
    data: Any


class ClockTime(TypedDict):
    now_ms: int


KeyEnd = Literal["done", "failed", "retry", "unknown"]


class _StoredResponse(TypedDict):
    status: int


class StoredResponse(_StoredResponse, total=False):
    base64: bool
    body: str
    headers: dict[str, str]
    omitted: bool


class _StepFailure(TypedDict):
    at_ms: int
    branch: str
    failed_attempts: int
    message: str
    resource: str
    verb: str


class StepFailure(_StepFailure, total=False):
    function: str
    is_current: bool
    stack: str
    worker: str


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


class _EventsDone(TypedDict):
    lease: str


class EventsDone(_EventsDone, total=False):
    positions: list[int]
    release: bool


class _StreamState(TypedDict):
    first: int
    last: int
    name: str


class StreamState(_StreamState, total=False):
    closed: bool


RawJson = Any


class _FieldError(TypedDict):
    message: str
    pointer: str


class FieldError(_FieldError, total=False):
    missing: str


FindingLevel = Literal["ok", "warning", "error"]


class OpenRuns(TypedDict):
    looping: int
    overdue: int
    running: int


class _FlowAction(TypedDict):
    gid: str
    state: str


class FlowAction(_FlowAction, total=False):
    error: str


class FlowExpectation(TypedDict, total=False):
    all_of: list[str]
    one_of: list[str]
    within_ms: int


class _FlowEvent(TypedDict):
    at_ms: int
    clock: int
    concurrent: list[int]
    id: str
    position: int
    stream: str
    type: str


class FlowEvent(_FlowEvent, total=False):
    causationid: str
    cause: int
    source: str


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


class _Lease(TypedDict):
    lease: str
    lock: str
    token: int
    ttl_ms: int


class Lease(_Lease, total=False):
    waited_ms: int


ListOrder = Literal["changed", "gid"]


MessageFormat = Literal["structured", "binary", "plain"]


Outcome = Literal["committed", "aborted", "unknown"]


class _ProjectionProgress(TypedDict):
    position: int
    version: int


class ProjectionProgress(_ProjectionProgress, total=False):
    error: str
    live: bool


class QueueOptions(TypedDict, total=False):
    concurrency: int
    key: str


class _QueuedRun(TypedDict):
    locks: list[str]
    since_ms: int


class QueuedRun(_QueuedRun, total=False):
    behind: str
    delayed_until_ms: int
    key: str
    on_hold: bool


ReceiptStatus = Literal["taken", "kept", "repeated", "ignored"]


class RenewEvents(TypedDict):
    lease: str


class _RenewKey(TypedDict):
    owner: str


class RenewKey(_RenewKey, total=False):
    lease_ms: int


class _RenewLeases(TypedDict):
    leases: list[str]


class RenewLeases(_RenewLeases, total=False):
    ttl_ms: int


class _RenewedLeases(TypedDict):
    renewed: dict[str, int]


class RenewedLeases(_RenewedLeases, total=False):
    lost: dict[str, str]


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


class _SagaLine(TypedDict):
    applied_at_ms: int
    name: str
    versions: list[int]


class SagaLine(_SagaLine, total=False):
    description: str


class _Scan(TypedDict):
    op: Literal["scan"]
    prefix: str


class Scan(_Scan, total=False):
    above: int
    after: str
    below: int
    limit: int
    rows: int


class _Session(TypedDict):
    begin: list[str]
    close: bool
    database: str
    id: str
    prepare: list[str]
    rollback: list[str]


class Session(_Session, total=False):
    commit: list[str]
    reset: list[str]


SessionKind = Literal["session"]


State = Literal["preparing", "running", "held", "deciding", "committing", "aborting", "committed", "aborted", "mixed"]


class _StuckAt(TypedDict):
    last_answer: str
    resource: str


class StuckAt(_StuckAt, total=False):
    branch: str


class _TakeCut(TypedDict):
    resources: list[str]


class TakeCut(_TakeCut, total=False):
    keep_ms: int
    timeout_ms: int


class TakeEvents(TypedDict, total=False):
    lease_ms: int
    limit: int
    request: str
    upcast: str
    wait_ms: int
    worker: str


class _TakeSessionLease(TypedDict):
    resources: list[str]


class TakeSessionLease(_TakeSessionLease, total=False):
    deadline_ms: int
    local: str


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


class _LockHolder(TypedDict):
    granted_at_ms: int
    owner: str
    token: int


class LockHolder(_LockHolder, total=False):
    expires_in_ms: int
    lost: bool
    mode: LockMode
    transaction: bool


class StreamCheck(TypedDict):
    expect: Expect
    stream: str


class _AuditEntry(TypedDict):
    at_ms: int
    by: str
    command: str
    id: int
    result: AuditResult


class AuditEntry(_AuditEntry, total=False):
    arguments: dict[str, str]
    code: str
    reason: str
    request_id: str
    taken: list[str]
    target: str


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


class _TimelineEntry(TypedDict):
    at_ms: int
    what: str


class TimelineEntry(_TimelineEntry, total=False):
    attempt: CallAttempt
    begins_polling: bool
    branch: str
    call: str
    committed: bool
    detail: str
    position: int
    results: dict[str, str]
    took_ms: int
    tries: int


class CheckpointKey(TypedDict):
    owner: str
    point: RecoveryPoint


class _KeyRun(TypedDict):
    attempt: int
    lease_ms: int
    owner: str
    scope: str


class KeyRun(_KeyRun, total=False):
    points: list[RecoveryPoint]


class _CompleteKey(TypedDict):
    owner: str


class CompleteKey(_CompleteKey, total=False):
    end: KeyEnd
    response: StoredResponse


class KeyReplay(TypedDict):
    done_at_ms: int
    expires_at_ms: int
    response: StoredResponse


class _CurrentStep(TypedDict):
    branch: str
    verb: str


class CurrentStep(_CurrentStep, total=False):
    failure: StepFailure


class Cut(TypedDict):
    expires_at_ms: int
    id: str
    resources: dict[str, CutResource]


class _EndedStepsQuery(TypedDict):
    ended_for_ms: int
    rows: list[BarrierRow]
    sagas: list[str]


class EndedStepsQuery(_EndedStepsQuery, total=False):
    purpose: RowPurpose


class _QueryCheck(TypedDict):
    query: list[EventQuery]


class QueryCheck(_QueryCheck, total=False):
    after: int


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


class _FailedCheck(TypedDict):
    detail: str
    field: str


class FailedCheck(_FailedCheck, total=False):
    position: int
    stream: StreamState


class _FailedItem(TypedDict):
    id: str
    index: int


class FailedItem(_FailedItem, total=False):
    attempts: int
    item: RawJson
    last_answer: str
    output: RawJson
    refused: bool
    stuck: bool


class _NewEvent(TypedDict):
    stream: str
    type: str


class NewEvent(_NewEvent, total=False):
    data: RawJson
    id: str
    metadata: RawJson
    personal: dict[str, RawJson]
    schema_version: int
    tags: list[str]
    time: str


class _SendSignal(TypedDict):
    name: str


class SendSignal(_SendSignal, total=False):
    data: RawJson


class _Snapshot(TypedDict):
    at_ms: int
    first: int
    format: str
    position: int
    state: RawJson
    version: int


class Snapshot(_Snapshot, total=False):
    subjects: list[str]


class _StoredEvent(TypedDict):
    at_ms: int
    position: int
    stream: str
    type: str
    version: int


class StoredEvent(_StoredEvent, total=False):
    data: RawJson
    id: str
    metadata: RawJson
    personal: dict[str, RawJson]
    schema_version: int
    tags: list[str]
    time: str


class _SagaFinding(TypedDict):
    code: str
    level: FindingLevel
    message: str


class SagaFinding(_SagaFinding, total=False):
    better: str
    branch: str


class FlowExpected(TypedDict):
    after: int
    due_at_ms: int
    missing: list[str]
    mode: FlowMode
    overdue: bool


class _RunHead(TypedDict):
    correlationid: str
    flow: str
    missing: list[str]
    started_at_ms: int
    state: FlowState
    updated_at_ms: int


class FlowRunSummary(_RunHead, total=False):
    pass


class GroupRetry(TypedDict, total=False):
    attempts: int
    cap_ms: int
    first_ms: int
    then: GroupGivesUp


class _Resource(TypedDict):
    calls: int
    health: Health
    kind: str
    name: str


class Resource(_Resource, total=False):
    call_timeout_ms: int
    foreign: int
    last_fault: str
    oldest_in_doubt_ms: int
    peer: str
    prepared: int
    scanned_at_ms: int
    stuck: int
    unfit: str


class _Identity(TypedDict):
    role: str
    tokens: bool


class Identity(_Identity, total=False):
    dev: bool
    expires_at_ms: int
    name: str
    scope: Scope
    without_payloads: bool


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


class _Receipt(TypedDict):
    branch: str
    gid: str
    status: ReceiptStatus


class Receipt(_Receipt, total=False):
    differs: bool
    unused_as: str


class _SendReply(TypedDict):
    branch: str


class SendReply(_SendReply, total=False):
    op: ReplyOp
    output: RawJson
    reason: str
    result: ReplyResult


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


_Waiting = TypedDict("_Waiting", {"for": WaitingFor, "since_ms": int})


class Waiting(_Waiting, total=False):
    branch: str
    signal: str
    signals: list[str]
    until_ms: int


class _WorkerResult(TypedDict):
    lease: str
    outcome: WorkerOutcome


class WorkerResult(_WorkerResult, total=False):
    body: str
    exception: WorkerException
    function: str
    given_back: bool
    needs_undo: bool
    retry_after_ms: int


class WorkerStop(TypedDict):
    lease: str
    reason: WorkerStopReason


class _LockHeld(TypedDict):
    holders: list[LockHolder]
    name: str
    place: int


class LockHeld(_LockHeld, total=False):
    expires_in_ms: int


class _AuditPage(TypedDict):
    entries: list[AuditEntry]


class AuditPage(_AuditPage, total=False):
    next: str


class _UnguardedSession(TypedDict):
    begin: list[str]
    decide: list[str]
    guard: list[str]
    prepare: list[str]


class UnguardedSession(_UnguardedSession, total=False):
    bound: BoundSession


EventCheck = StreamCheck | QueryCheck


class _ItemsView(TypedDict):
    applied: int
    count: int
    done: int
    failed: int
    not_done: int


class ItemsView(_ItemsView, total=False):
    failures: list[FailedItem]


class EventPage(TypedDict):
    events: list[StoredEvent]
    next: int


class _StreamPage(TypedDict):
    events: list[StoredEvent]
    stream: StreamState


class StreamPage(_StreamPage, total=False):
    next: int


class _TakenEvent(TypedDict):
    event: StoredEvent
    key: str


class TakenEvent(_TakenEvent, total=False):
    tries: int


class _FlowRun(TypedDict):
    correlationid: str
    events: list[FlowEvent]
    expected: list[FlowExpected]
    flow: str
    left_out: int
    started_at_ms: int
    state: FlowState
    updated_at_ms: int
    was_overdue: bool


class FlowRun(_FlowRun, total=False):
    action: FlowAction
    loop: list[str]


class _FlowRunList(TypedDict):
    runs: list[FlowRunSummary]


class FlowRunList(_FlowRunList, total=False):
    next: str


_GroupSettingsKeywords = TypedDict("_GroupSettingsKeywords", {"from": GroupStart}, total=False)


class GroupSettings(_GroupSettingsKeywords, total=False):
    key: GroupKey
    prefix: str
    retry: GroupRetry
    stop_loops: bool
    tags: list[str]
    types: list[str]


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


class _CallView(TypedDict):
    call: str
    verb: str


class CallView(_CallView, total=False):
    body: Any
    headers: list[str]
    missing: str
    responses: Responses
    sent: SentCall
    sql: list[str]


class Defaults(TypedDict, total=False):
    on_exhausted: OnExhausted
    release_locks: ReleaseLocks
    responses: Responses
    retry: Retry
    steps: dict[str, StepOptions]
    undo_retry: Retry


class _Poll(TypedDict):
    responses: Responses


class Poll(_Poll, total=False):
    call: str
    every: str
    every_ms: int
    within: str
    within_ms: int


class _LeasedWork(TypedDict):
    deadline: int
    secret: str


class LeasedWork(_LeasedWork, total=False):
    is_decide_sent: bool
    sessions: list[SessionBranch]


class _TransactionLine(TypedDict):
    changed_at_ms: int
    gid: str
    resources: list[str]
    state: State


class TransactionLine(_TransactionLine, total=False):
    labels: dict[str, str]
    queued: QueuedRun
    restarted: bool
    saga: str
    steps: list[CurrentStep]
    stuck: bool
    stuck_at: list[StuckAt]
    waiting: list[Waiting]


class _WorkerPoll(TypedDict):
    worker: str


class WorkerPoll(_WorkerPoll, total=False):
    capacity: int
    results: list[WorkerResult]
    running: list[str]
    sagas: list[str]
    silent_ms: int
    stopping: bool
    take: int
    take_by_step: dict[str, int]
    wait_ms: int
    wants_other_leases: bool


class _WorkerOrders(TypedDict):
    calls: list[WorkerCall]
    lease_ms: int
    send_again: list[str]
    stop: list[WorkerStop]


class WorkerOrders(_WorkerOrders, total=False):
    other_leases: list[str]
    takes_function_names: bool
    takes_given_back: bool
    takes_retry_after: bool


class _SessionTemplate(TypedDict):
    letter: str
    session: Session


class SessionTemplate(_SessionTemplate, total=False):
    decide: list[str]
    decide_alone: list[str]
    quick_begin: list[str]
    unguarded: UnguardedSession


class AppendEvents(TypedDict, total=False):
    checks: list[EventCheck]
    events: list[NewEvent]
    expect: Expect
    fence: Fence


class _TakenEvents(TypedDict):
    events: list[TakenEvent]


class TakenEvents(_TakenEvents, total=False):
    lease: str
    lease_ms: int


class _FlowDefinition(TypedDict):
    flow: str
    start: str


class FlowDefinition(_FlowDefinition, total=False):
    compensated: list[str]
    completed: list[str]
    description: str
    expect: dict[str, FlowExpectation]
    on_overdue: OnOverdue


Call = str | CallObject


class _BranchView(TypedDict):
    id: str
    name: str
    resource: str
    state: BranchState


_BranchViewKeywords = TypedDict("_BranchViewKeywords", {"if": str}, total=False)


class BranchView(_BranchView, _BranchViewKeywords, total=False):
    accept: str
    after: list[str]
    attempts: int
    calls: list[CallView]
    cure: str
    failed_rule: str
    for_each: str
    items: ItemsView
    joined_by: str
    kind: BranchKind
    last_answer: str
    last_status: int
    next_attempt_at_ms: int
    no_return: bool
    not_called: str
    on_refusal: OnRefusal
    output: Any
    output_json: str
    refusal: AbortReason
    require: str
    session: bool
    signal: str
    signals: list[str]
    skipped: Skipped
    wait: bool
    waiting: Waiting
    waits_for: str
    warning: str
    when: When
    without_output: WithoutOutput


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


class _TransactionPage(TypedDict):
    transactions: list[TransactionLine]


class TransactionPage(_TransactionPage, total=False):
    next: str
    recheck: str
    unchecked: list[str]


class _SessionLease(TypedDict):
    deadline_ms: int
    first_number: int
    gid_prefix: str
    last_number: int
    secret: str
    sessions: dict[str, SessionTemplate]
    usable_ms: int


class SessionLease(_SessionLease, total=False):
    unavailable: list[str]


class _Flow(TypedDict):
    behind: int
    definition: FlowDefinition
    name: str
    open: OpenRuns
    updated_at_ms: int


class Flow(_Flow, total=False):
    trouble: str
    warnings: list[SagaFinding]


class Ask(TypedDict):
    call: Call
    resource: str


class _Branch(TypedDict):
    name: str


_BranchKeywords = TypedDict("_BranchKeywords", {"if": str, "try": Call}, total=False)


class Branch(_Branch, _BranchKeywords, total=False):
    absent_is_undone: bool
    accept: str
    after: list[str]
    at_once: int
    cancel: Call
    checks: list[EventCheck]
    compensation: Compensation
    confirm: Call
    delay: str
    delay_ms: int
    do: Call
    events: list[NewEvent]
    expect: Expect
    fence: Fence
    for_each: str
    id: str
    isolation: Isolation
    keys: list[ShardOp]
    kind: WrittenKind
    limit: StepLimit
    lock_timeout: str
    lock_timeout_ms: int
    message: Message
    no_return: bool
    on_exhausted: OnExhausted
    on_refusal: OnRefusal
    on_timeout: OnTimeout
    order_key: str
    poll: Poll
    read: ReadEvents
    reply_within: str
    reply_within_ms: int
    require: Require
    resource: str
    responses: Responses
    retry: Retry
    signal: str
    signals: list[str]
    sql: list[Statement]
    statement_timeout: str
    statement_timeout_ms: int
    undo: Call
    undo_retry: Retry
    until: str
    unused: Unused
    when: When
    within: str
    within_ms: int
    without_output: WithoutOutput


class _Transaction(TypedDict):
    gid: str
    outcome: Outcome
    state: State


class Transaction(_Transaction, total=False):
    asking: Asking
    branches: list[BranchView]
    deadline_at_ms: int
    decide: Decide
    decided_at_ms: int
    erased: bool
    input: Any
    join: Ticket
    joinable: bool
    labels: dict[str, str]
    later_try: str
    locks: list[str]
    parent: str
    past_no_return: bool
    queued: QueuedRun
    reason: AbortReason
    restart_of: str
    restarted_as: str
    results: dict[str, list[ResultSet]]
    saga: str
    sessions: dict[str, Session]
    step_failures: list[StepFailure]
    stuck: bool
    timeline: list[TimelineEntry]
    trace_id: str
    waiting: list[Waiting]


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


class _SagaDefinition(TypedDict):
    branches: list[Branch]
    name: str
    version: int


class SagaDefinition(_SagaDefinition, total=False):
    deadline: str
    deadline_ms: int
    defaults: Defaults
    description: str
    edition: int
    input: Any
    isolation: TransactionIsolation
    labels: dict[str, str]
    lock_wait: str
    lock_wait_ms: int
    locks: list[str]
    queue: QueueOptions
    timeout: str
    timeout_ms: int


class _Problem(TypedDict):
    code: str
    detail: str
    status: int
    title: str
    type: str


class Problem(_Problem, total=False):
    branch: str
    cure: str
    differs: list[str]
    failed_checks: list[FailedCheck]
    field_errors: list[FieldError]
    lock: LockHeld
    prefixes: list[str]
    retryable: bool
    transaction: Transaction


class _Saga(TypedDict):
    applied_at_ms: int
    definition: SagaDefinition


class Saga(_Saga, total=False):
    findings: list[SagaFinding]
