//! What makes the calls of steps wait: limits and suspensions.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

/// How many calls of a step's action may be made, over all runs, versions, workers and nodes. A
/// call that waits for the limit uses no attempts and no time. Undos are not limited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct StepLimit {
    /// The most calls at once, from 1 to 10000. If absent, any number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
    /// The most calls in a time, such as `5/s`, `100/m` or `10/30s`. If absent, any number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<String>,
}

/// Names the calls to suspend or to resume: those of a saga, of one of its steps, or at a resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SuspensionRequest {
    /// The name of the saga, without a version. Give this or `resource`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saga: Option<String>,
    /// One step or delivery of the saga. If absent, all of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The name of the resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    /// Why. It is shown with the suspension, and kept in the audit trail.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

impl SuspensionRequest {
    /// All steps of a saga, or only one.
    pub fn of_saga(saga: &str, step: Option<&str>) -> Self {
        Self { saga: Some(saga.into()), step: step.map(Into::into), ..Self::default() }
    }

    /// All calls at a resource.
    pub fn of_resource(resource: &str) -> Self {
        Self { resource: Some(resource.into()), ..Self::default() }
    }
}

/// A saga, a step or a resource whose calls wait until an operator resumes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct Suspension {
    /// The suspended saga; absent if a resource is suspended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saga: Option<String>,
    /// The suspended step of the saga; absent if all are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The suspended resource; absent if a saga is suspended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    /// The operator's reason.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// When it was suspended, in milliseconds since 1970.
    pub since_ms: u64,
}
