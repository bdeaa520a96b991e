//! Sagas: transactions that are defined once, and run with an input.

mod read;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::{
    AckWhen, Branch, FailingStep, FindingLevel, Responses, Retry, Wait, labels::read_labels,
    not_null, wait::is_zero,
};

/// The definition of a saga. A version never changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields, from = "read::ReadDefinition")]
pub struct SagaDefinition {
    /// The name: 1 to 64 letters, digits and `. _ -`.
    pub name: String,
    /// The version, from 1. Other content needs another version.
    pub version: u32,
    /// Only 2027, which changes no default. The SDKs write it, because the functions of a saga
    /// without it get idempotency keys that are no UUIDs.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub edition: Option<u16>,
    /// What the saga does, for people.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// A JSON Schema for the input of a run (2020-12, unless `$schema` says otherwise). It must not
    /// refer to anything outside of itself. If absent, any object is accepted.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub input: Option<serde_json::Value>,
    /// At most 8 texts by which a run can be found, with names like a branch's. They can contain
    /// `{{input.field}}` and `{{gid}}`. A missing, null or empty value leaves its label out.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// `serializable` isolates the branches that prepare, as in a transaction. Steps and deliveries
    /// are not isolated. A saga cannot be a `snapshot`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<crate::TransactionIsolation>,
    /// The time in which all branches that prepare must vote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// `timeout_ms` with a unit, such as `5s`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    /// The time in which a run must be decided; otherwise it aborts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_ms: Option<u64>,
    /// `deadline_ms` with a unit, such as `10m`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub deadline: Option<String>,
    /// Locks that a run holds from before its first branch until it has ended everywhere, unless
    /// `defaults.release_locks` says otherwise. They can contain `{{input.field}}`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locks: Vec<String>,
    /// How long a run waits for its locks before it is refused. Default 5000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_wait_ms: Option<u64>,
    /// `lock_wait_ms` with a unit, such as `5s`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub lock_wait: Option<String>,
    /// Limits how many runs have begun at once, and lets keys take turns.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub queue: Option<crate::QueueOptions>,
    /// What every branch has that does not say otherwise.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub defaults: Option<Defaults>,
    /// The branches of a run, in the order of the list unless `after` says otherwise.
    pub branches: Vec<Branch>,
}

/// The defaults of a saga's branches. A branch overrides single fields and single rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Defaults {
    /// For every step, reservation and delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// For every undo, confirm and cancel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo_retry: Option<Retry>,
    /// For every `do`, `try` and `message` at a service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub responses: Option<Responses>,
    /// What happens when a step has used up its retries. The default is `pause`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_exhausted: Option<OnExhausted>,
    /// When a committed run releases its `locks`; `at_end` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release_locks: Option<ReleaseLocks>,
    /// The exceptions for single steps, by their names. An `on_exhausted` or a `limit` that is
    /// written in a step is returned here.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub steps: BTreeMap<String, StepOptions>,
}

/// The options in which one step differs from its saga's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct StepOptions {
    /// What happens when this step has used up its retries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_exhausted: Option<OnExhausted>,
    /// How many of this step's calls may be made. It is no part of the version, so it can change
    /// without a new one. The highest version that has the step decides for all versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<crate::StepLimit>,
}

/// What happens when a step has used up its retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum OnExhausted {
    /// The run aborts, and its steps are undone.
    Abort,
    /// The step is stuck, and is not called until an operator retries it.
    Pause,
}

/// When a committed run releases its locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReleaseLocks {
    /// When it has ended everywhere.
    AtEnd,
    /// As soon as only its deliveries are left.
    BeforeDeliveries,
}

/// How hard it is to undo a step. `handfast saga lint` and bulk restarts use this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Compensation {
    /// The undo is cheap and always possible, or there is nothing to undo.
    Easy,
    /// The undo costs something, is noticed by somebody, or may come too late.
    Hard,
    /// The step cannot be undone.
    None,
}

/// A definition as the node stores it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct Saga {
    /// The definition, as it was applied.
    pub definition: SagaDefinition,
    /// The findings of lint. They are only warnings, because a definition with errors is not
    /// stored.
    #[serde(default)]
    pub findings: Vec<SagaFinding>,
    /// When this version was first applied, in milliseconds since 1970.
    pub applied_at_ms: u64,
}

impl Saga {
    /// A version that was first applied at `applied_at_ms`.
    pub fn new(definition: SagaDefinition, findings: Vec<SagaFinding>, applied_at_ms: u64) -> Self {
        Self { definition, findings, applied_at_ms }
    }
}

/// A saga in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct SagaLine {
    /// The name of the saga.
    pub name: String,
    /// The versions, ascending. The last one runs, unless a run names another.
    pub versions: Vec<u32>,
    /// The description of the last version.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// When the last version was first applied, in milliseconds since 1970.
    pub applied_at_ms: u64,
}

/// Runs a saga. The answer is the transaction, as for a transaction without a saga.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RunSaga {
    /// The gid of the transaction; if absent, the node creates one.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub gid: Option<String>,
    /// The input: an object that fits the definition's schema. If absent, it is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<serde_json::Value>,
    /// The version; the last one if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// Whether this request waits for the outcome (default) or returns at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// When the request is answered: at the decision (default), or when every branch has applied
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ack: Option<AckWhen>,
    /// At most 8 texts of up to 256 bytes by which the transaction can be found, with names like a
    /// branch's. They are not templates. Each replaces the definition's label of its name, and an
    /// empty one is left out. A repeated request keeps the labels of the first.
    #[serde(default, deserialize_with = "read_labels", skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The run is queued for this time before it may begin. A repeated request keeps the time of
    /// the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
    /// `delay_ms` with a unit, such as `10m`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub delay: Option<String>,
    /// The request's JSON, if its other fields lack digits of a number. Only the node sets it.
    #[doc(hidden)]
    #[serde(skip)]
    pub written: Option<crate::RawJson>,
}

/// A part of an input that does not fit its schema.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct FieldError {
    /// The part, as a JSON pointer. Empty for the whole input.
    pub pointer: String,
    /// The name of a required field that this part lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
    /// What is wrong.
    pub message: String,
}

/// One result of a check of a definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct SagaFinding {
    /// With an error, the saga cannot run. With a warning it can, but should be improved.
    pub level: FindingLevel,
    /// A stable code, explained in docs/reference/lint.md.
    pub code: String,
    /// The branch, if the finding concerns one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// What was found.
    pub message: String,
    /// What would be better.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub better: String,
}

/// Where the runs of a saga are now, and how the last ones were decided.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct SagaRuns {
    /// The name of the saga.
    pub name: String,
    /// When the runs were counted, in milliseconds since 1970.
    pub counted_at_ms: u64,
    /// Which decided runs are counted.
    pub window: RunsWindow,
    /// All versions, ascending.
    pub versions: Vec<VersionRuns>,
    /// Which open runs are not counted, because a node of the cluster is away.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
    /// The calls that have failed among the last 200 runs that had a failure, the most frequent
    /// first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing_steps: Vec<FailingStep>,
    /// The versions that open transactions may still start, ascending. A version is in use while it
    /// is here, or has open runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending_starts: Vec<PendingStarts>,
}

/// The open transactions with a start of one version that is not made yet, such as a delayed one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct PendingStarts {
    /// The version that they start.
    pub version: u32,
    /// The starting transactions. A token with a scope gets no gids.
    pub transactions: SomeRuns,
}

/// The decided runs that are counted: those that changed last, of all versions together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct RunsWindow {
    /// The number of runs in the window.
    pub runs: u64,
    /// The most runs that the window holds.
    pub runs_max: u64,
    /// When the oldest of them last changed, in milliseconds since 1970; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// Whether the log has no decided run of the saga outside of the window.
    pub complete: bool,
}

/// The runs of one version of a saga.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct VersionRuns {
    /// The version.
    pub version: u32,
    /// The number of runs that are not finished.
    pub open: u64,
    /// The number of open runs that need an operator.
    pub stuck: u64,
    /// The number of open runs that wait for a signal, a time or a reply; absent if none does.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub waiting: u64,
    /// The number of runs in the window that are decided to commit.
    pub committed: u64,
    /// The number of runs in the window that are decided to abort.
    pub aborted: u64,
    /// The number of runs in the window of which a branch ended against the decision.
    pub mixed: u64,
    /// The open runs at each branch, in the order of the definition. A run with parallel branches
    /// counts at each of them.
    pub branches: Vec<BranchRuns>,
    /// Where and why the aborted runs in the window failed, the most frequent first.
    pub failures: Vec<RunFailure>,
}

/// The open runs that are at one branch now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct BranchRuns {
    /// The name of the branch.
    pub name: String,
    /// Runs that do, prepare, commit or deliver it, or wait to try that again.
    pub doing: SomeRuns,
    /// Runs that undo it or roll it back, or wait to try that again.
    pub undoing: SomeRuns,
    /// Runs that need an operator here. They do not count as doing or undoing.
    pub stuck: SomeRuns,
    /// Runs that wait here for a signal, a time or a reply; absent if none does. They do not count
    /// as doing or undoing.
    #[serde(default, skip_serializing_if = "SomeRuns::is_empty")]
    pub waiting: SomeRuns,
}

/// A number of runs, and some of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct SomeRuns {
    /// The number of runs.
    pub count: u64,
    /// The gids of at most 5 of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gids: Vec<String>,
}

impl SomeRuns {
    /// Whether there is no run.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

/// Runs that were aborted at the same branch with the same code.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct RunFailure {
    /// The branch that caused it; absent if it was not a branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// The code of the reason; `unreadable` if the records of the run are damaged or removed.
    pub code: String,
    /// The beginning of the message of the newest of these runs.
    pub message: String,
    /// The runs, the newest first.
    pub runs: SomeRuns,
}
