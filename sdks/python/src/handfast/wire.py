"""The JSON of the API, under the names that /openapi.json gives it and explains.

A class with an underscore holds the fields that are always there.
"""

from typing import Any, Literal, TypedDict

AckWhen = Literal["decided", "applied"]
OnExhausted = Literal["abort", "pause"]
ReleaseLocks = Literal["at_end", "before_deliveries"]
Statement = list[Any]


class Message(TypedDict, total=False):
    causationid: str
    correlationid: str
    data: Any
    format: Literal["structured", "binary", "plain"]
    headers: dict[str, str]
    key: str
    path: str
    subject: str
    to: str
    type: str


ResponseRule = int | str


class Responses(TypedDict, total=False):
    done: list[ResponseRule]
    in_progress: list[ResponseRule]
    refused: list[ResponseRule]
    retry: list[ResponseRule]


class _Poll(TypedDict):
    responses: Responses


class Poll(_Poll, total=False):
    call: str
    every: str
    every_ms: int
    within: str
    within_ms: int


WithoutOutput = Literal["wait", "continue"]


class CallObject(TypedDict, total=False):
    body: Any
    call: str
    headers: dict[str, str]
    message: Message
    responses: Responses
    sql: list[Statement]


Call = str | CallObject


class Ask(TypedDict):
    call: Call
    resource: str


Expect = Literal["none", "exists", "any"] | int


class StreamCheck(TypedDict):
    expect: Expect
    stream: str


class EventQuery(TypedDict, total=False):
    tags: list[str]
    types: list[str]


class _QueryCheck(TypedDict):
    query: list[EventQuery]


class QueryCheck(_QueryCheck, total=False):
    after: int


EventCheck = StreamCheck | QueryCheck
Compensation = Literal["easy", "hard", "none"]


class _NewEvent(TypedDict):
    stream: str
    type: str


class NewEvent(_NewEvent, total=False):
    data: Any
    id: str
    metadata: Any
    personal: dict[str, Any]
    schema_version: int
    tags: list[str]
    time: str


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


class Fence(TypedDict):
    lock: str
    token: int


Isolation = Literal["read_committed", "repeatable_read", "serializable"]
KeyOp = dict[str, Any]
BranchKind = Literal["prepare", "step", "deliver"]


class _Scan(TypedDict):
    op: Literal["scan"]
    prefix: str


class Scan(_Scan, total=False):
    above: int
    after: str
    below: int
    limit: int
    rows: int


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


WrittenKind = Literal["prepare", "step", "deliver", "wait"]
OnTimeout = Literal["abort", "continue"]
OnRefusal = Literal["abort", "continue"]
When = Literal["committed", "aborted"]
Require = str | dict[str, Any]
_BranchKeywords = TypedDict("_BranchKeywords", {"if": str, "try": Call}, total=False)


class _Branch(TypedDict):
    name: str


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
    isolation: Isolation
    keys: list[KeyOp | Scan]
    kind: WrittenKind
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
    when: When
    within: str
    within_ms: int
    without_output: WithoutOutput


Decide = Literal["log", "three_phase", "paxos"]
Wait = Literal["outcome", "none"]
TransactionIsolation = Literal["snapshot", "serializable"]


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


class SessionBranch(TypedDict):
    kind: SessionKind
    name: str
    resource: str


class _Asking(TypedDict):
    attempts: int
    resource: str


class Asking(_Asking, total=False):
    last_answer: str
    next_attempt_at_ms: int


class _SentCall(TypedDict):
    call: str
    idempotency_key: str


class SentCall(_SentCall, total=False):
    body: str
    params: list[list[Any]]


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


BranchState = Literal[
    "waiting",
    "working",
    "done",
    "undone",
    "skipped",
    "not-done",
    "prepared",
    "read-only",
    "refused",
    "in-doubt",
    "stuck",
    "finished",
    "heuristic",
    "resolved",
]
WaitingFor = Literal["signal", "time", "reply"]
_Waiting = TypedDict("_Waiting", {"for": WaitingFor, "since_ms": int})


class Waiting(_Waiting, total=False):
    branch: str
    signal: str
    signals: list[str]
    until_ms: int


class _AbortReason(TypedDict):
    code: str
    message: str
    retryable: bool


class AbortReason(_AbortReason, total=False):
    body: Any
    branch: str
    cure: str


class _FailedItem(TypedDict):
    id: str
    index: int


class FailedItem(_FailedItem, total=False):
    attempts: int
    item: Any
    last_answer: str
    output: Any
    refused: bool
    stuck: bool


class _ItemsView(TypedDict):
    applied: int
    count: int
    done: int
    failed: int
    not_done: int


class ItemsView(_ItemsView, total=False):
    failures: list[FailedItem]


Skipped = Literal["if", "cancelled"]
_BranchViewKeywords = TypedDict("_BranchViewKeywords", {"if": str}, total=False)


class _BranchView(TypedDict):
    id: str
    name: str
    resource: str
    state: BranchState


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


Outcome = Literal["committed", "aborted", "unknown"]


class ResultSet(TypedDict):
    columns: list[str]
    rows: list[list[Any]]


State = Literal[
    "preparing",
    "running",
    "held",
    "deciding",
    "committing",
    "aborting",
    "committed",
    "aborted",
    "mixed",
]


class _CallAttempt(TypedDict):
    call: str


class CallAttempt(_CallAttempt, total=False):
    answer: str
    in_progress: bool
    took_ms: int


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


Ticket = str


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
    input: Any
    join: Ticket
    joinable: bool
    labels: dict[str, str]
    locks: list[str]
    past_no_return: bool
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


class _CurrentStep(TypedDict):
    branch: str
    verb: str


class CurrentStep(_CurrentStep, total=False):
    failure: StepFailure


class _StuckAt(TypedDict):
    last_answer: str
    resource: str


class StuckAt(_StuckAt, total=False):
    branch: str


class _TransactionLine(TypedDict):
    changed_at_ms: int
    gid: str
    resources: list[str]
    state: State


class TransactionLine(_TransactionLine, total=False):
    labels: dict[str, str]
    restarted: bool
    saga: str
    steps: list[CurrentStep]
    stuck: bool
    stuck_at: list[StuckAt]
    waiting: list[Waiting]


class _TransactionPage(TypedDict):
    transactions: list[TransactionLine]


class TransactionPage(_TransactionPage, total=False):
    next: str
    unchecked: list[str]


ReceiptStatus = Literal["taken", "kept", "repeated", "ignored"]


class _Receipt(TypedDict):
    branch: str
    gid: str
    status: ReceiptStatus


class Receipt(_Receipt, total=False):
    differs: bool


class _StreamState(TypedDict):
    first: int
    last: int
    name: str


class StreamState(_StreamState, total=False):
    closed: bool


class _FailedCheck(TypedDict):
    detail: str
    field: str


class FailedCheck(_FailedCheck, total=False):
    position: int
    stream: StreamState


LockMode = Literal["exclusive", "shared"] | dict[str, Any]


class _LockHolder(TypedDict):
    granted_at_ms: int
    owner: str
    token: int


class LockHolder(_LockHolder, total=False):
    expires_in_ms: int
    lost: bool
    mode: LockMode
    transaction: bool


class _LockHeld(TypedDict):
    holders: list[LockHolder]
    name: str
    place: int


class LockHeld(_LockHeld, total=False):
    expires_in_ms: int


class _FieldError(TypedDict):
    message: str
    pointer: str


class FieldError(_FieldError, total=False):
    missing: str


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


class StepOptions(TypedDict, total=False):
    on_exhausted: OnExhausted


class Defaults(TypedDict, total=False):
    on_exhausted: OnExhausted
    release_locks: ReleaseLocks
    responses: Responses
    retry: Retry
    steps: dict[str, StepOptions]
    undo_retry: Retry


class _SagaDefinition(TypedDict):
    branches: list[Branch]
    name: str
    version: int


class SagaDefinition(_SagaDefinition, total=False):
    deadline: str
    deadline_ms: int
    defaults: Defaults
    description: str
    input: Any
    isolation: TransactionIsolation
    labels: dict[str, str]
    lock_wait: str
    lock_wait_ms: int
    locks: list[str]
    timeout: str
    timeout_ms: int


FindingLevel = Literal["ok", "warning", "error"]


class _SagaFinding(TypedDict):
    code: str
    level: FindingLevel
    message: str


class SagaFinding(_SagaFinding, total=False):
    better: str
    branch: str


class _Saga(TypedDict):
    applied_at_ms: int
    definition: SagaDefinition


class Saga(_Saga, total=False):
    findings: list[SagaFinding]


class RunSaga(TypedDict, total=False):
    ack: AckWhen
    gid: str
    input: Any
    labels: dict[str, str]
    version: int
    wait: Wait
