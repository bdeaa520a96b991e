//! Further fields of transactions, lists and counts of runs.
//!
//! Programs write those types with all of their fields, so the types cannot get more. In JSON, the
//! fields here are part of the same objects.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::TransactionLine;

/// One JSON object with the fields of two types.
///
/// A request or a [`crate::Transaction`] can be written this way, but not read: parse its text once
/// for each of the two types.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extended<B, X> {
    /// The main fields.
    #[serde(flatten)]
    pub base: B,
    /// The further fields.
    #[serde(flatten)]
    pub extra: X,
}

/// The fields of a [`crate::Transaction`] that only a `GET` returns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct TransactionDetails {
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
}

/// The further fields of a [`TransactionLine`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct LineDetails {
    /// The labels, by their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The branches at which an open run is now: at most 4, the failing ones first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<CurrentStep>,
    /// Whether an operator has restarted this aborted run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restarted: bool,
}

/// A [`crate::TransactionPage`] whose lines have their labels and steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DetailedPage {
    /// The transactions. There may be fewer than `limit`, or none, although other pages follow.
    pub transactions: Vec<Extended<TransactionLine, LineDetails>>,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// What this page may lack, because a node of the cluster is away.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
}

/// The further fields of [`crate::SagaRuns`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct SagaRunsDetails {
    /// The calls that have failed among the last 200 runs that had a failure, the most frequent
    /// first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing_steps: Vec<FailingStep>,
}

/// The last failure of one call of a branch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct StepFailure {
    /// The name of the branch.
    pub branch: String,
    /// The resource of the branch.
    pub resource: String,
    /// `do`, `undo`, `deliver`, `try`, `confirm` or `cancel`.
    pub verb: String,
    /// The number of attempts that have failed.
    pub failed_attempts: u32,
    /// When the last one failed, in milliseconds since 1970.
    pub at_ms: u64,
    /// The error. In lists and counts, only its first 256 bytes.
    pub message: String,
    /// The stack trace of a function; absent in lists and counts.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stack: String,
    /// The worker that had the call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
    /// The name of the function that failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
    /// Whether this call is still due.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_current: bool,
}

/// A branch that is being called, waits, or is stuck.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct CurrentStep {
    /// The name of the branch.
    pub branch: String,
    /// `do`, `undo`, `deliver`, `try`, `confirm`, `cancel`, `prepare`, `commit`, `abort` or `wait`.
    pub verb: String,
    /// The last failure of this call; absent if it has not failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<StepFailure>,
}

/// How often one call of a saga has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct FailingStep {
    /// The version of the saga.
    pub version: u32,
    /// The number of runs in which it has failed.
    pub runs: u64,
    /// The number of failed attempts in all of these runs.
    pub failed_attempts: u64,
    /// The run of `last_failure`.
    pub gid: String,
    /// The newest failure, which names the branch and the verb.
    pub last_failure: StepFailure,
}
