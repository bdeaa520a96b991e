//! The steps at which runs are, and the failures of their calls.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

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
