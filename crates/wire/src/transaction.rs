//! A transaction as the API shows it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::{
    BranchKind, Decide, Outcome, Responses, Skipped, State, StepFailure, Waiting, WithoutOutput,
};

/// The current state of a transaction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Transaction {
    /// The gid of the transaction.
    pub gid: String,
    /// The outcome, as far as it is known.
    pub outcome: Outcome,
    /// What the transaction waits for, or how it ended.
    pub state: State,
    /// The saga that this is a run of, with its version: `order@3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saga: Option<String>,
    /// How the transaction is decided; `log` also if that is not known here.
    #[serde(default, skip_serializing_if = "Decide::is_log")]
    pub decide: Decide,
    /// Whether the transaction needs an operator. The branch, or `asking`, says why.
    #[serde(default)]
    pub stuck: bool,
    /// The branches that wait for a signal, a time or a reply now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<Waiting>,
    /// Whether its point of no return may have been done, so that nothing aborts it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub past_no_return: bool,
    /// Why the transaction was aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<AbortReason>,
    /// When the decision was recorded, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decided_at_ms: Option<u64>,
    /// When the time limit ends, in milliseconds since 1970; only while the transaction is not
    /// decided.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_at_ms: Option<u64>,
    /// Present if the deadline is over, and Handfast asks the caller's service whether its local
    /// transaction has committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asking: Option<Asking>,
    /// The locks that the transaction holds now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locks: Vec<String>,
    /// The values that calls use as `{{input.field}}`. Only if one transaction is shown, and only
    /// to the role `operate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<serde_json::Value>,
    /// The W3C trace id that its calls to services carry: 32 hexadecimal digits. Only if one
    /// transaction is shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace_id: Option<String>,
    /// Whether other services can join the transaction, so that only its owner can commit it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub joinable: bool,
    /// The ticket for other services; only in the response to the request that opens it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join: Option<crate::join::Ticket>,
    /// The statements for the request's `sessions`, by name; only in the response to the request
    /// that opens the transaction. Add a session that is missing here with a request of its own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sessions: BTreeMap<String, crate::Session>,
    /// The branches, in the caller's order.
    #[serde(default)]
    pub branches: Vec<BranchView>,
    /// The returned rows, by branch; only in the answer to the request that ran the transaction.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub results: BTreeMap<String, Vec<ResultSet>>,
    /// The events of the transaction, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<TimelineEntry>,
    /// The labels, by their names. Only a `GET` returns them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The last failure of each branch and verb, even if the call has succeeded since. Only a `GET`
    /// returns them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub step_failures: Vec<StepFailure>,
    /// The gid of the aborted run that was restarted as this one. Only a `GET` returns it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_of: Option<String>,
    /// The gid under which an operator has restarted this aborted run. That try may commit. Only a
    /// `GET` returns it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarted_as: Option<String>,
    /// If it has aborted and was not restarted: the later try of its gid that has committed, or
    /// else the newest. Only a `GET` returns it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub later_try: Option<String>,
    /// Present while the run waits for its turn to begin. Its state is then `running`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queued: Option<crate::QueuedRun>,
    /// The gid of the transaction whose step has started this run. Only a `GET` returns it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Whether its data were erased. It then has no input, labels, branches or earlier history.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub erased: bool,
}

impl Transaction {
    /// A transaction of which nothing else is known.
    pub fn new(gid: String, outcome: Outcome, state: State) -> Self {
        Self {
            gid,
            outcome,
            state,
            saga: None,
            decide: Decide::Log,
            stuck: false,
            waiting: Vec::new(),
            past_no_return: false,
            reason: None,
            decided_at_ms: None,
            deadline_at_ms: None,
            asking: None,
            locks: Vec::new(),
            input: None,
            trace_id: None,
            joinable: false,
            join: None,
            sessions: BTreeMap::new(),
            branches: Vec::new(),
            results: BTreeMap::new(),
            timeline: Vec::new(),
            labels: BTreeMap::new(),
            step_failures: Vec::new(),
            restart_of: None,
            restarted_as: None,
            later_try: None,
            queued: None,
            parent: None,
            erased: false,
        }
    }
}

/// The state of asking the caller's service whether its local transaction has committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Asking {
    /// The resource that is asked.
    pub resource: String,
    /// The number of calls since the node started, or since an operator's `:retry`.
    pub attempts: u32,
    /// The last answer, if it left this open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_answer: Option<String>,
    /// When Handfast asks again, in milliseconds since 1970; absent while a call is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_attempt_at_ms: Option<u64>,
}

/// Why a transaction was aborted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct AbortReason {
    /// The branch that caused it; absent if it was not a branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// A stable code, explained in docs/errors.md.
    pub code: String,
    /// What happened, for people.
    pub message: String,
    /// What to do about it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cure: Option<String>,
    /// The answer of the service, if a service refused: its JSON, or its text as a string. An
    /// answer over 64 KiB is cut, and becomes a string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<serde_json::Value>,
    /// Whether the same request may succeed if sent again under a new gid.
    pub retryable: bool,
}

/// The current state of a branch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct BranchView {
    /// The name of the branch.
    pub name: String,
    /// The resource of the branch.
    pub resource: String,
    /// What the branch does before and after the decision.
    #[serde(default)]
    pub kind: BranchKind,
    /// Whether the application prepares the branch in its own connection. `kind` is `prepare` then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub session: bool,
    /// The name of the call in which another service has added the branch, with a ticket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined_by: Option<String>,
    /// Whether the branch is a wait. `kind` is `step` then, and `resource` is empty.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wait: bool,
    /// Whether the step is the point of no return.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_return: bool,
    /// The name of the signal that ends the wait, also before its turn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<String>,
    /// The names of the signals, if the first of several ends the wait. `signal` is the first name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signals: Vec<String>,
    /// The expression of its `accept`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accept: Option<String>,
    /// The expression of its `for_each`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_each: Option<String>,
    /// The items of `for_each`, once its turn has come.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub items: Option<crate::ItemsView>,
    /// `continue` if the transaction goes on after a refusal of this branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_refusal: Option<crate::OnRefusal>,
    /// The refusal after which the transaction went on. `state` is `refused` then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<AbortReason>,
    /// `aborted` for a delivery that is made after an abort.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<crate::When>,
    /// The expression of its `if`.
    #[serde(default, rename = "if", skip_serializing_if = "Option::is_none")]
    pub only_if: Option<String>,
    /// The expression of its `require`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub require: Option<String>,
    /// The branches that run before this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
    /// The id of the branch at its participant.
    pub id: String,
    /// The state of the branch.
    pub state: BranchState,
    /// The signal, time or reply that the branch waits for now. `state` is `waiting` then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<Waiting>,
    /// Why `state` is `skipped`; absent if the transaction aborted before the branch's turn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<Skipped>,
    /// The number of attempts of the current call, since the node started. If one transaction is
    /// shown and the branch has ended, the number of attempts that the log has for its last call.
    #[serde(default)]
    pub attempts: u32,
    /// The output of a step or reservation. Of a committed branch of the event store: the position
    /// and versions of its events, as after an append.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<serde_json::Value>,
    /// The output as JSON text, as the service wrote it. Only if `output` may lose some of it: a
    /// number with more than 15 digits that is no 64-bit integer, or a key that comes twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output_json: Option<String>,
    /// The last answer of the participant that was not a success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_answer: Option<String>,
    /// Why the call could not be made, if it uses a missing value. A retry does not help then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_called: Option<String>,
    /// `if`, `require` or `until`, if the branch is stuck because of that field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_rule: Option<String>,
    /// The HTTP status of the last answer, if this node has heard it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_status: Option<u16>,
    /// What to do about that answer, such as the rule to add.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cure: Option<String>,
    /// Why the branch does not run as it was asked to: its resource has a lower time limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// `continue` if the step's undo lacks its output, and the steps before it do not wait for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub without_output: Option<WithoutOutput>,
    /// When the next attempt is made, in milliseconds since 1970; absent while a call is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_attempt_at_ms: Option<u64>,
    /// What the branch waits for, if it is not one of the branches in `after`. It is exactly
    /// `operator` if, and only if, the step is paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// The calls of the branch to its service. Only if one transaction is shown, and only if it has
    /// steps, deliveries or reservations.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<CallView>,
}

impl BranchView {
    /// The value of `waits_for` while a step is paused.
    pub const OPERATOR: &'static str = "operator";

    /// Whether the step has used up its retries, and is not called until an operator acts.
    pub fn is_paused(&self) -> bool {
        self.waits_for.as_deref() == Some(Self::OPERATOR)
    }
}

/// A call as it is stored: with its templates, and without the values of its headers, which may be
/// secrets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct CallView {
    /// `do`, `undo`, `deliver`, `try`, `confirm`, `cancel` or `poll`.
    pub verb: String,
    /// Method and path: `POST /bookings`. It is `SQL` for statements.
    pub call: String,
    /// The texts of the statements, at a database.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sql: Vec<String>,
    /// The names of its headers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<String>,
    /// The body, sent as JSON; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<serde_json::Value>,
    /// The rules for its responses, without those of the resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub responses: Option<Responses>,
    /// The call with its values, as it is or would be sent. It does not say that the call was made.
    /// Only to the role `operate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sent: Option<SentCall>,
    /// Why there is no `sent`: which value is not there yet, or does not fit. Only to the role
    /// `operate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
}

/// A call with its templates filled in. The values of headers are left out: they may be secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct SentCall {
    /// Method and path: `DELETE /bookings/17`.
    pub call: String,
    /// The exact text of the body, so that no digit of a number is lost; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
    /// The parameters of each statement, at a database.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub params: Vec<Vec<serde_json::Value>>,
    /// The value of the header `Idempotency-Key`.
    pub idempotency_key: String,
}

/// The state of a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum BranchState {
    /// Its turn has not come, or it waits for what `waiting` says.
    Waiting,
    /// There is no vote or answer yet.
    Working,
    /// The step is done.
    Done,
    /// The step is undone.
    Undone,
    /// It was not begun, and never will be.
    Skipped,
    /// It is not done, and never will be, although no service refused it: no call arrived, was
    /// accepted or could be made, or an operator declared it.
    NotDone,
    /// It voted yes.
    Prepared,
    /// It wrote nothing, and has ended.
    ReadOnly,
    /// It voted no, or its service refused for business reasons. It holds no locks or reservations.
    Refused,
    /// It is decided, but not known to have ended. Before the decision, a step in doubt may have
    /// been called before the node restarted, and its turn has not come again.
    InDoubt,
    /// Like in doubt, but an operator must look.
    Stuck,
    /// It ended as decided.
    Finished,
    /// It ended against the decision, by somebody else's action.
    Heuristic,
    /// An operator declared how it ended.
    Resolved,
}

/// The rows that one statement returned.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct ResultSet {
    /// The names of the columns.
    pub columns: Vec<String>,
    /// The rows. Bytes are written as `{"bytes": "<base64>"}`.
    pub rows: Vec<Vec<serde_json::Value>>,
}

/// One event of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct TimelineEntry {
    /// When it happened, in milliseconds since 1970.
    pub at_ms: u64,
    /// The position of the record in the log; absent for an event that was not recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
    /// What happened: the kind of a record, the result of a call, or `asked` for an attempt.
    pub what: String,
    /// The branch, if the event concerns one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// The call that ended: `do`, `undo`, `deliver`, `prepare`, `try`, `commit`, `abort`, `confirm`
    /// or `cancel`. Only for transactions with steps, deliveries or reservations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub call: Option<String>,
    /// The number of attempts of this call since the node started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tries: Option<u32>,
    /// The duration of the last attempt in milliseconds, including the wait for a free connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub took_ms: Option<u64>,
    /// The attempt, if `what` is `asked`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<CallAttempt>,
    /// For an operator's declaration: whether the branch has happened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed: Option<bool>,
    /// For `responded`: whether the step is polled after this response.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub begins_polling: bool,
    /// For a decision: the result of each branch by then, as a value of `what`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub results: BTreeMap<String, String>,
    /// Details, for people.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

/// An attempt of a call. It is not recorded, so it is lost when the node stops.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct CallAttempt {
    /// The kind of call, such as `do`.
    pub call: String,
    /// The time until the answer in milliseconds; absent until there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub took_ms: Option<u64>,
    /// The beginning of the answer, unless it was a success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer: Option<String>,
    /// Whether the participant has answered that it still works on the call.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_progress: bool,
}
