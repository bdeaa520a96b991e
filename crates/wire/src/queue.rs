//! Runs that exist, and wait for their turn to begin.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

/// The queue of a saga. It needs at least one of its fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct QueueOptions {
    /// Divides the runs, as in `{{input.tenant}}`; at most 256 bytes. Workers serve the keys in
    /// turn. If absent, all runs have the same key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The most runs of one key that have begun and not ended, from 1 to 10000. Further runs are
    /// queued. The number of the highest version applies to all. If absent, any number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
}

/// Why a run has not begun. It has called nothing, holds no lock, and its deadline does not run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct QueuedRun {
    /// When it was started, in milliseconds since 1970.
    pub since_ms: u64,
    /// The locks for which it waits.
    pub locks: Vec<String>,
    /// Its key in its saga's `queue`, which is empty if that has no `key`. Absent if the saga has
    /// no `queue`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// When its `delay` ends, in milliseconds since 1970; absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delayed_until_ms: Option<u64>,
    /// The gid of a run of its key that has begun, or else who holds one of its locks: a
    /// transaction, or the owner of a lease. Absent in lists, and if the caller may not see it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind: Option<String>,
    /// Whether the run may have begun in a lost part of the log, as after a restore. It then waits
    /// for `:retry` or `:abort`. Absent in lists.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub on_hold: bool,
}

/// The queued runs of one saga, in all its versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct SagaQueue {
    /// The name of the saga.
    pub saga: String,
    /// How many runs are queued.
    pub count: u64,
    /// The gid of the run that has waited longest.
    pub oldest_gid: String,
    /// Since when that run waits, and for what.
    pub oldest: QueuedRun,
}
