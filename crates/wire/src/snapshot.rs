//! The type for snapshots of streams.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::RawJson;

/// The state that a program has computed from the events of a stream.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Snapshot {
    /// Names the code that computed it. Other code does not use it.
    pub format: String,
    /// The version of the first event that it was computed from.
    pub first: u64,
    /// The version of the last one.
    pub version: u64,
    /// The position of the last one.
    pub position: u64,
    /// The time of the last one.
    pub at_ms: u64,
    /// The subjects whose personal data it was computed from: at most 1000. It can be read only
    /// while all of them have their keys.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub subjects: BTreeSet<String>,
    /// The state.
    pub state: RawJson,
}
