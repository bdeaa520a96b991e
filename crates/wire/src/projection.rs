//! Types for the progress of projections.

use serde::{Deserialize, Serialize};
#[cfg(feature = "openapi")]
use utoipa::ToSchema;

/// What a projection reports. Its true position is in its own database.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ProjectionProgress {
    /// The version of the projection. Each has its own tables.
    pub version: u32,
    /// It has all events up to this position.
    pub position: u64,
    /// Whether readers see this version. Otherwise it is being built.
    #[serde(default)]
    pub live: bool,
    /// Why it does not get on; at most 1024 bytes are kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A version of a projection, as it was last reported.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct ProjectionState {
    /// Its name.
    pub name: String,
    /// What it has reported.
    pub progress: ProjectionProgress,
    /// How long ago that was. A projection that runs reports every second.
    pub silent_ms: u64,
    /// How many positions it is behind the event store.
    pub lag: u64,
    /// The age of the first event after its position; 0 if there is none.
    pub lag_ms: u64,
}

/// All projections, by name and version. There are at most 1000.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct ProjectionList {
    /// The projections.
    pub projections: Vec<ProjectionState>,
}
