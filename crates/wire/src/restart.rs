//! Restarts of aborted runs of sagas.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::{BulkDone, ListFilter, not_null};

/// Runs an aborted saga again as its next try, with the same input and labels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Restart {
    /// Why; kept with the aborted run.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The version of the saga for the new try; that of the aborted run if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// Refuse the restart if the run has a caution, as a bulk restart would leave it out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_without_cautions: bool,
    /// Restart it although a child and its parent may then do the same work in two runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub anyway: bool,
}

/// The result of a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct Restarted {
    /// The gid of the aborted run.
    pub gid: String,
    /// The gid of the new try.
    pub restarted_as: String,
    /// The saga of the new try, with its version: `order@3`.
    pub saga: String,
    /// Whether this was a dry run: nothing has changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Whether an earlier command has restarted the run. No further try was started.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub already: bool,
    /// The pending deliveries of the aborted run that the restart cancels.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cancelled: Vec<String>,
    /// The places of the definition that use the gid, which differs in the new try: for example,
    /// `charge.do` or `locks`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gid_uses: Vec<String>,
    /// Why a bulk restart would leave this run out: `cancelled`, `refused`, `signalled`,
    /// `no_failed_step`, `has_parent`, `child_twice`, `before_restore`, `announced`,
    /// `step_without_undo` or `resolved`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cautions: Vec<String>,
}

/// Restarts many aborted runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BulkRestart {
    /// The transactions among which the aborted runs are restarted.
    pub filter: ListFilter,
    /// Why; kept with the aborted runs.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The version of the saga for the new tries. It needs `saga` in the filter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// Also restart runs that are themselves restarts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub again: bool,
    /// Only return what would happen, like `?dry_run=true`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}

/// The result of a bulk restart. `already` has the runs that an earlier command has restarted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct BulkRestarted {
    /// The fields that the result of every bulk command has.
    #[serde(flatten)]
    pub done: BulkDone,
    /// The gids of the new tries, by those of the aborted runs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub restarted_as: BTreeMap<String, String>,
    /// The gids that were left out, by cause: `not_a_saga`, `subscription`, `superseded`,
    /// `cancelled`, `refused`, `signalled`, `no_failed_step`, `has_parent`, `child_twice`,
    /// `before_restore`, `announced`, `step_without_undo`, `resolved` or `restarted_before`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left_out: BTreeMap<String, Vec<String>>,
    /// The places that use the gid, by saga and version, such as `order@3`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub gid_uses: BTreeMap<String, Vec<String>>,
}
