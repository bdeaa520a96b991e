//! Whether everything is well, and what needs a person if not.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::{ListFilter, Resource, wait::is_zero};

/// Selects how much of the last hour an overview contains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub struct OverviewFilter {
    /// Only samples after this time, in milliseconds since 1970. A caller that polls gives the
    /// `at_ms` of the last sample that it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_ms: Option<u64>,
}

/// The state of a node at a glance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Overview {
    /// When this was true, in milliseconds since 1970.
    pub at_ms: u64,
    /// When this node began to run the transactions. It has no samples from before.
    pub started_at_ms: u64,
    /// Whether everything is well.
    pub verdict: Verdict,
    /// How many transactions are in each state.
    pub counts: StateCounts,
    /// For a token with a scope: since when `committed` and `aborted` are counted, in milliseconds
    /// since 1970. That is less than an hour ago on a node that is young or busy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counted_since_ms: Option<u64>,
    /// What is not well, the worst kind first, and in a kind the largest first. At most 20 of each
    /// kind.
    pub concerns: Vec<Concern>,
    /// The number of concerns that are left out.
    pub concerns_omitted: u64,
    /// What could not be looked at, and why. The verdict is not `well` then.
    pub unchecked: Vec<String>,
    /// All resources.
    pub resources: Vec<ResourceLoad>,
    /// All subscriptions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subscriptions: Vec<SubscriptionLag>,
    /// The time between two samples, in milliseconds.
    pub sample_ms: u64,
    /// The last hour, the oldest first.
    pub samples: Vec<Sample>,
    /// The workers and calls of each version of a saga that has any, the longest wait first. At
    /// most 100.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<WorkerQueue>,
    /// The suspended sagas, steps and resources, the oldest first. They do not change the verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspensions: Vec<crate::Suspension>,
    /// The sagas with queued runs, the longest queue first. At most 100, and only for a token
    /// without a scope.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queues: Vec<crate::SagaQueue>,
    /// The outbox tables that the node drains. Only for a token without a scope.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outboxes: Vec<crate::outbox::OutboxStatus>,
}

/// The calls of one version of a saga.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct WorkerQueue {
    /// Its resource.
    pub resource: String,
    /// Such as `order@1`.
    pub saga: String,
    /// How many workers take its calls.
    pub workers: usize,
    /// How many calls workers have now.
    pub running: usize,
    /// How many of these still run after their timeout.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub overdue: usize,
    /// How many calls wait.
    pub waiting: usize,
    /// For how long the oldest of these has waited, on this node; 0 if there is none.
    pub oldest_waiting_ms: u64,
    /// How many open transactions may still start this version.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub pending_starts: usize,
}

/// How far a subscription is behind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct SubscriptionLag {
    /// Its name, which is also that of its group.
    pub name: String,
    /// The messages that wait at its broker, or the later events of the store. Absent while the
    /// broker does not tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
}

/// Whether everything is well.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Nothing is wrong.
    Well,
    /// Something fails or could not be looked at, but Handfast goes on trying by itself.
    Watch,
    /// Something waits for a person.
    Act,
}

/// How many transactions are in each state. `stuck` and `retrying` are not states: such a
/// transaction is also counted under its state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct StateCounts {
    /// Not decided: they wait for votes.
    pub preparing: u64,
    /// Not decided: their steps are being done.
    pub running: u64,
    /// Not decided: all branches voted yes, and they wait for `:commit` or `:abort`.
    pub held: u64,
    /// Their only branch or their shards are deciding. The outcome is not known yet.
    pub deciding: u64,
    /// Decided to commit, and not yet applied everywhere.
    pub committing: u64,
    /// Decided to abort, and not yet applied everywhere.
    pub aborting: u64,
    /// Unfinished, with a branch that ended against the decision.
    pub mixed: u64,
    /// They wait for an operator, because they are stuck or mixed.
    pub stuck: u64,
    /// A call of theirs has failed three times or more, and is tried again.
    pub retrying: u64,
    /// They only wait for signals, times or replies, and are not counted under their state. It is
    /// absent if none does.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub waiting: u64,
    /// Committed everywhere in the last hour, of those that began after `started_at_ms`.
    pub committed: u64,
    /// Aborted everywhere in the last hour, of those that began after `started_at_ms`.
    pub aborted: u64,
}

/// One thing that is not well: for transactions, all with the same error at the same resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Concern {
    /// What is not well.
    pub kind: ConcernKind,
    /// The resource at which it happens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    /// The consumer group in which it happens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The flow in which it happens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow: Option<String>,
    /// The saga whose runs fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saga: Option<String>,
    /// The projection in which it happens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub projection: Option<String>,
    /// The error. For transactions it is a recent answer that one of them got.
    pub error: String,
    /// For `flow_blocked`: whether only the action of a run fails, and the flow reads on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub action_fails: bool,
    /// For `unfit`: whether it is the resource's outbox table, in which rows stay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_outbox: bool,
    /// How many transactions, requests, keys, runs or events it concerns; 1 for a resource, group,
    /// flow or projection as a whole.
    pub count: u64,
    /// Whether there may be more than `count`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub at_least: bool,
    /// Since when the oldest of them waits, in milliseconds since 1970, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_at_ms: Option<u64>,
    /// Up to three of them: gids, keys of a group, correlation ids, or idempotency keys as
    /// `scope/key`.
    pub examples: Vec<String>,
    /// Selects exactly these transactions, in a list or a bulk command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<crate::ListFilter>))]
    pub filter: Option<ListFilter>,
}

/// What is not well, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ConcernKind {
    /// Branches ended against the decision.
    Mixed,
    /// Branches get answers that only an operator can deal with.
    Stuck,
    /// Transactions were not continued, because their records are damaged.
    Damaged,
    /// Calls have failed three times or more, and are tried again.
    Retrying,
    /// A resource does not answer.
    Down,
    /// A resource answers, but a check has found that it cannot take part.
    Unfit,
    /// After a loss of data, the node holds work back.
    Loss,
    /// It is not known whether the requests of idempotency keys were done.
    UnknownKeys,
    /// Keys of a consumer group are parked.
    ParkedKeys,
    /// A consumer group cannot read its next events.
    GroupBlocked,
    /// A chain of causes repeats.
    Loop,
    /// A flow cannot read its next events, or cannot start its action.
    FlowBlocked,
    /// Runs of a flow miss an event.
    OverdueRuns,
    /// In runs of a flow, a chain of causes repeats.
    LoopingRuns,
    /// A branch has been in doubt at a resource for more than 10 seconds.
    InDoubt,
    /// The latest runs of a saga, or the latest transactions at a resource, were aborted by faults.
    FailingRuns,
    /// Transactions are refused, because they would wait too long for a row or a connection.
    Overloaded,
    /// Requests are answered with a status of 500 or more.
    FailingRequests,
    /// Events of a consumer group have no worker, or have waited for more than a minute.
    GroupBehind,
    /// A projection reports an error.
    ProjectionFailing,
    /// A projection has not reported for more than a minute.
    ProjectionSilent,
    /// The live version of a projection is more than a minute behind.
    ProjectionBehind,
}

impl Concern {
    /// A concern of the node as a whole, without examples.
    pub fn new(kind: ConcernKind, error: &str, count: u64) -> Self {
        Self {
            kind,
            resource: None,
            group: None,
            flow: None,
            saga: None,
            projection: None,
            error: error.into(),
            action_fails: false,
            is_outbox: false,
            count,
            at_least: false,
            oldest_at_ms: None,
            examples: Vec::new(),
            filter: None,
        }
    }
}

/// A resource, and its calls in the last 10 to 20 seconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct ResourceLoad {
    /// Its state.
    pub resource: Resource,
    /// How many calls ended each second.
    pub calls_per_second: f64,
    /// How long they took; absent without calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency: Option<Latency>,
}

/// Durations, estimated from a histogram whose buckets begin at 0.5 ms and double.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Latency {
    /// Half took at most this many milliseconds.
    pub p50_ms: f64,
    /// 99 of 100 took at most this many milliseconds.
    pub p99_ms: f64,
}

/// What happened since the sample before.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Sample {
    /// When it was taken, in milliseconds since 1970.
    pub at_ms: u64,
    /// Transactions whose commit was applied everywhere.
    pub committed: u64,
    /// Transactions whose abort was applied everywhere.
    pub aborted: u64,
    /// Transactions that were not finished at this time.
    pub open: u64,
    /// Those of them that waited for an operator.
    pub stuck: u64,
    /// How long transactions took until their decision; absent if none was decided.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency: Option<Latency>,
}
