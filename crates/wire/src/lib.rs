//! The types of the HTTP API, as JSON. `/openapi.json` describes them.
//!
//! This crate is for users, who get it as `handfast_client::wire`. Its types use no other types of
//! Handfast, so that an internal change never changes the API.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

mod audit;
#[cfg(feature = "axum")]
pub mod axum;
mod backup;
mod branch;
mod bulk;
mod cluster;
mod config;
mod dry_run;
mod event;
mod event_store;
mod fallback;
pub mod fence;
mod flow;
mod group;
pub mod header;
mod isolation;
mod items;
pub mod join;
mod key;
mod labels;
pub mod limits;
mod list;
mod lock;
mod login;
mod loss;
mod message;
mod new_event;
mod not_null;
#[cfg(feature = "openapi")]
mod openapi;
mod operate;
pub mod outbox;
mod overview;
mod projection;
mod queue;
mod raw_json;
mod read_events;
mod receipt;
mod responses;
mod restart;
mod retry;
mod saga;
mod schema;
mod search;
mod service;
mod session;
mod snapshot;
mod step_failures;
mod subject;
pub mod template;
mod throttle;
mod transaction;
mod wait;
mod work;

pub use audit::*;
pub use backup::*;
pub use branch::fields::Branch;
pub use bulk::*;
pub use cluster::*;
pub use config::*;
pub use dry_run::*;
pub use event::*;
pub use event_store::*;
pub use fallback::*;
pub use flow::*;
pub use group::*;
pub use isolation::*;
pub use items::*;
pub use key::*;
pub use labels::*;
pub use list::*;
pub use lock::*;
pub use login::*;
pub use loss::*;
pub use message::*;
use not_null::not_null;
pub use operate::*;
pub use overview::*;
pub use projection::*;
pub use queue::*;
pub use raw_json::*;
pub use read_events::ReadEvents;
pub use receipt::*;
pub use responses::*;
pub use restart::*;
pub use retry::{Retry, duration_ms};
pub use saga::*;
pub use schema::*;
pub use search::*;
pub use service::*;
pub use session::*;
pub use snapshot::*;
pub use step_failures::*;
pub use subject::*;
pub use throttle::*;
pub use transaction::*;
pub use wait::*;
pub use work::*;

/// A transaction to run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BeginTransaction {
    /// The caller's name for the transaction: 1 to 64 letters, digits and `. _ - :`. The same gid
    /// with the same content is the same transaction, and gets the same answer. If absent, the node
    /// creates one.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub gid: Option<String>,
    /// The time in which all branches must vote; otherwise the transaction aborts. Default 5000,
    /// unless the node is configured otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// `timeout_ms` with a unit, such as `5s`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    /// When the request is answered: at the decision (default), or when every branch has applied
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ack: Option<AckWhen>,
    /// Whether this request waits for the outcome (default) or returns at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// Prepare all branches, then wait for `:commit` or `:abort`. The transaction aborts when
    /// `timeout_ms` is over. A waiting request is answered with 202 and state `held` when all
    /// branches have voted yes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hold: bool,
    /// How the transaction is decided. All values except `log` need shards that know each other.
    #[serde(default, skip_serializing_if = "Decide::is_log")]
    pub decide: Decide,
    /// How the transaction is isolated from others, across its resources. If absent, each resource
    /// isolates its own branch only.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub isolation: Option<TransactionIsolation>,
    /// Keep the transaction open: branches can be added until `:commit` or `:abort`, or until
    /// `deadline_ms` is over. Steps are done at once; branches that prepare do so after `:commit`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open: bool,
    /// Who runs this open transaction: 1 to 64 letters, digits and `. _ - :`, new for each run of
    /// the caller's code. A second run under the same gid is then refused instead of joining the
    /// first.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Let other services join this open transaction. The response has their ticket in `join`. It
    /// needs a random `owner` of at least 16 characters, and only that owner can commit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub joinable: bool,
    /// Session branches to add as the open transaction begins: the resource for each name. This
    /// saves a request and a sync for each. The response has their statements in `sessions`.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub sessions: std::collections::BTreeMap<String, String>,
    /// The time in which the transaction must be decided; otherwise it aborts. If absent, there is
    /// no limit, but 60 s for `open`, and for `hold` with steps. `timeout_ms` limits only the votes
    /// of branches that prepare.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_ms: Option<u64>,
    /// `deadline_ms` with a unit, such as `10m`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub deadline: Option<String>,
    /// The values that calls can use as `{{input.field}}`: an object.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub input: Option<serde_json::Value>,
    /// For a two-phase message: the call that asks whether the caller's local transaction has
    /// committed. Handfast makes it when the deadline of an open transaction is over and neither
    /// `:commit` nor `:abort` has arrived. 2xx means commit; 409 and 422 mean abort. After any
    /// other answer, Handfast asks again.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub ask: Option<Ask>,
    /// Locks that the transaction holds from before its first branch until it has ended everywhere:
    /// at most 16.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locks: Vec<String>,
    /// How long to wait for the locks. If it is over, the transaction does not begin. Default 5000.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub lock_wait_ms: Option<u64>,
    /// `lock_wait_ms` with a unit, such as `5s`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub lock_wait: Option<String>,
    /// 1 to 64 branches with different names. An open transaction may begin without any.
    #[serde(default)]
    pub branches: Vec<Branch>,
    /// At most 8 texts of up to 256 bytes by which the transaction can be found, with names like a
    /// branch's. They are not templates. Each replaces the definition's label of its name, and an
    /// empty one is left out. A repeated request keeps the labels of the first.
    #[serde(default, deserialize_with = "labels::read_labels")]
    #[serde(skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub labels: std::collections::BTreeMap<String, String>,
    /// The request's JSON, if its other fields lack digits of a number. Only the node sets it.
    #[doc(hidden)]
    #[serde(skip)]
    pub written: Option<RawJson>,
}

/// How commit or abort is decided.
///
/// * `log` (default): by one record of the node. While the node is down, branches wait for it.
/// * `paxos`: by a majority of the node and its acceptors. The shards can finish without the node.
///   If the network partitions, those that reach a majority can still finish.
/// * `three_phase`: with an additional round. The shards can finish without the node. But if the
///   network partitions, a message is lost, or a node is slow and not dead, the transaction may
///   commit on one shard and abort on another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Decide {
    /// By one record in the node's log.
    #[default]
    Log,
    /// By a pre-commit round among the shards. It may commit on one shard and abort on another if
    /// the network partitions, a message is lost, or a node is slow.
    ThreePhase,
    /// By a majority of acceptors, for each branch.
    Paxos,
}

impl Decide {
    /// Whether this is `log`, the default.
    pub fn is_log(&self) -> bool {
        *self == Self::Log
    }
}

/// When the request is answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum AckWhen {
    /// As soon as the decision is durable.
    #[default]
    Decided,
    /// When every branch has applied the decision.
    Applied,
}

/// Whether a request waits for the outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Wait {
    /// Wait for the outcome, at most a little longer than the transaction's time limit, or as long
    /// as the node allows. Then the answer is 202.
    #[default]
    Outcome,
    /// Do not wait: the answer is 202, with the address to ask.
    None,
}

/// What a branch does before and after the decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum BranchKind {
    /// Prepares and votes; then commits or aborts as decided.
    #[default]
    Prepare,
    /// Is done before the decision, and undone if the transaction aborts.
    Step,
    /// Is done after the decision to commit, and repeated until it succeeds.
    Deliver,
}

/// The outcome of a transaction, as far as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The transaction has committed: all of it happens.
    Committed,
    /// The transaction has aborted: nothing of it happens.
    Aborted,
    /// The transaction is not decided, or its outcome was not known when this was answered. Ask
    /// again.
    Unknown,
}

/// What a transaction waits for, or how it ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// Waits for votes.
    Preparing,
    /// Its steps are being done.
    Running,
    /// All branches voted yes; waits for `:commit` or `:abort`.
    Held,
    /// Its only branch commits in one phase, or shards decide together with the node. Waits for
    /// their answers.
    Deciding,
    /// Decided; waits for branches to commit.
    Committing,
    /// Decided; waits for branches to roll back.
    Aborting,
    /// Committed everywhere.
    Committed,
    /// Aborted everywhere.
    Aborted,
    /// A branch ended against the decision, by somebody else's action. Waits for an operator.
    Mixed,
}

/// An error, as `application/problem+json` (RFC 9457).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Problem {
    /// The address at which the code is explained.
    #[serde(rename = "type")]
    pub kind: String,
    /// The HTTP status.
    pub status: u16,
    /// A stable code.
    pub code: String,
    /// The meaning of the code in a few words.
    pub title: String,
    /// What was wrong with this request.
    pub detail: String,
    /// What to do.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cure: String,
    /// The branch, if the problem concerns one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// Whether the same request may succeed later.
    #[serde(default)]
    pub retryable: bool,
    /// The transaction, if the problem is its outcome: for example, that it was aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<Box<Transaction>>,
    /// Who holds the lock, if the problem is that it is held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<Box<LockHeld>>,
    /// The parts in which a request differs from an earlier one with its idempotency key or gid.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differs: Vec<String>,
    /// The conditions of an append that were not met: all of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_checks: Vec<FailedCheck>,
    /// The prefixes of the caller's token, if the problem is that a name has none of them. A client
    /// that made the name itself makes another one that begins with the first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub prefixes: Vec<String>,
    /// The parts of a run's input that do not fit the saga's schema, at most 20.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub field_errors: Vec<FieldError>,
}

/// The answer to a participant that asks for the decision about its branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Inquiry {
    /// Commit the branch.
    Commit,
    /// Roll the branch back.
    Abort,
    /// There is no decision yet. Ask again.
    Pending,
}

/// Reads a node's response. It wraps data that the node has accepted at the parser's own limit of
/// nesting, so that limit is off.
///
/// # Errors
/// The bytes are not the JSON of a `T`.
#[doc(hidden)]
pub fn from_node<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> serde_json::Result<T> {
    let mut parser = serde_json::Deserializer::from_slice(bytes);
    parser.disable_recursion_limit();
    let value = T::deserialize(&mut parser)?;
    parser.end().map(|()| value)
}
