//! Types of the operators' API: commands to one transaction, and resources.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::{Outcome, RawJson, not_null};

/// The reason of a `:commit` or `:abort`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Because {
    /// Why the command is given. The reason of an abort is kept with the transaction.
    #[serde(default)]
    pub reason: String,
}

/// The body of a `:commit`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CommitTransaction {
    /// Why the command is given.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The `owner` with which the transaction was opened. A joinable transaction needs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The branches that called services have reported in `Handfast-Joined`. The transaction aborts
    /// unless these are exactly the branches that were added with its ticket.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub joined: Vec<String>,
    /// When the request is answered: at the decision (default), or when every branch that prepares
    /// has applied it, so that the caller can read its writes. It does not wait for deliveries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ack: Option<crate::AckWhen>,
    /// The sessions that the caller commits itself, with their `commit` statements. The request is
    /// then answered as soon as it may, whatever `ack` says. The node commits what is left.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub own_commits: Vec<String>,
    /// For a leased gid that was not opened. All of its sessions must be prepared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leased: Option<Box<crate::LeasedWork>>,
}

/// The body of an `:abort`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AbortTransaction {
    /// Why the command is given. It is kept with the transaction.
    #[serde(default)]
    pub reason: String,
    /// Whether the same work may succeed under a new gid, as after a deadlock in the caller's own
    /// connection. Everybody who reads the outcome sees this in `reason.retryable`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retryable: bool,
    /// For a leased gid that was not opened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leased: Option<Box<crate::LeasedWork>>,
}

/// Declares how a branch ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Resolve {
    /// The name of the branch.
    pub branch: String,
    /// How the branch ended, as the operator saw it: `committed` or `aborted`.
    pub outcome: Outcome,
    /// Why; kept with the transaction.
    pub reason: String,
    /// The output of a step that is declared done before the decision, in at most 64 KiB. It is
    /// needed if a later branch uses that output. It also replaces the output of a step that is
    /// done, while a paused branch or the step's stuck compensation uses it.
    #[serde(default, skip_serializing_if = "RawJson::is_null")]
    pub output: RawJson,
}

impl Resolve {
    /// A declaration without an output.
    pub fn new(branch: &str, outcome: Outcome, reason: &str) -> Self {
        Self { branch: branch.into(), outcome, reason: reason.into(), output: RawJson::default() }
    }
}

/// Moves the deadline of a run that is not decided.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Extend {
    /// By how much, such as `3d`.
    pub by: String,
    /// Why; kept with the transaction.
    #[serde(default)]
    pub reason: String,
    /// Also if the deadline then is more than 7 days after the first one. Barriers keep a step's
    /// row for the first deadline, and an undo whose row is pruned undoes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outlast_barriers: bool,
}

impl Extend {
    /// Moves the deadline by a duration such as `3d`.
    pub fn new(by: &str, reason: &str) -> Self {
        Self { by: by.into(), reason: reason.into(), outlast_barriers: false }
    }
}

/// Tries branches again now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RetryNow {
    /// The name of the branch; if absent, all branches that wait.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// Why; written to the node's log output.
    #[serde(default)]
    pub reason: String,
}

/// Gives a branch other calls, and tries it again.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Edit {
    /// The branch, with the same name, resource and kind as before, and with its new calls.
    pub branch: super::Branch,
    /// Why; kept with the transaction.
    pub reason: String,
}

/// Repeats the work of branches that their databases have lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Rerun {
    /// The name of the branch; if absent, all lost branches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// Why; kept with the transaction.
    pub reason: String,
}

/// Moves the time at which a wait ends or times out, or at which a delayed delivery leaves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Reschedule {
    /// The name of the branch that waits.
    pub branch: String,
    /// The new time, in RFC 3339 with its zone; or `now`.
    pub until: String,
    /// Why; kept with the transaction.
    #[serde(default)]
    pub reason: String,
}

impl Reschedule {
    /// The value of `until` that ends the wait at once.
    pub const NOW: &str = "now";

    /// Lets a branch wait until this time.
    pub fn new(branch: &str, until: &str, reason: &str) -> Self {
        Self { branch: branch.into(), until: until.into(), reason: reason.into() }
    }
}

/// Selects a page of the transactions that ended at a resource, to compare them with its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Reconcile {
    /// Only transactions that have changed since this time, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// The `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// Return the differences, and record nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The result of comparing a resource's data with the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Reconciled {
    /// Whether this was a dry run: nothing was recorded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// The number of branches that were compared.
    pub asked: u64,
    /// The number of these branches about which the resource cannot say anything: they left no
    /// mark, or are too old.
    pub untold: u64,
    /// The branches that differ. Unless this was a dry run, their transactions are now mixed.
    pub found: Vec<Differing>,
    /// The value of `after` for the next page; absent when everything is compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A branch that ended differently in its resource's data than in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Differing {
    /// The gid of the transaction.
    pub gid: String,
    /// The name of the branch.
    pub branch: String,
    /// If true, the work is there, although the branch was aborted. If false, the work is lost,
    /// although the branch was committed.
    pub committed: bool,
    /// When the transaction last changed, in milliseconds since 1970.
    pub changed_at_ms: u64,
}

/// The state of a resource, as the node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Resource {
    /// The configured name.
    pub name: String,
    /// `postgres`, `mysql`, `http`, `service`, `events`, `kafka`, `rabbitmq` or `nats`.
    pub kind: String,
    /// Whether the resource answered last time.
    pub health: Health,
    /// The last error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_fault: Option<String>,
    /// The number of branches of this cluster that were prepared there at the last scan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prepared: Option<u64>,
    /// The number of prepared branches there that belong to others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub foreign: Option<u64>,
    /// How long the oldest branch of this cluster has been in doubt there, in milliseconds. It is
    /// also given while the resource is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_in_doubt_ms: Option<u64>,
    /// The time limit of a call, whatever its branch allows; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub call_timeout_ms: Option<u64>,
    /// When it was last scanned, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scanned_at_ms: Option<u64>,
    /// The number of unfinished transactions that need an operator because of this resource's
    /// answers; absent if they could not be counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stuck: Option<u64>,
    /// The first error that a check has found. It prevents the resource from taking part, even if
    /// it answers. `:check` returns what to do about it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfit: Option<String>,
    /// The number of calls that are running there now.
    pub calls: u64,
    /// The name under which the resource finishes transactions together with its peers. If absent,
    /// it cannot take branches of transactions that are decided by `three_phase` or `paxos`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer: Option<String>,
}

/// The health of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// The resource has not been asked yet.
    Unknown,
    /// The resource answers.
    Up,
    /// The resource does not answer. New branches there are refused at once (circuit breaker).
    Down,
}

/// One result of a check of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Finding {
    /// `ok`, `warning` or `error`.
    pub level: FindingLevel,
    /// A stable code.
    pub code: String,
    /// What was found.
    pub message: String,
    /// The command or change that corrects it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cure: String,
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum FindingLevel {
    /// Everything is right.
    Ok,
    /// It works, with a restriction or a risk.
    Warning,
    /// It does not work until this is corrected.
    Error,
}
