//! Types for backups. A backup itself is not JSON: the crate `handfast-backup` reads it.

use serde::{Deserialize, Serialize};

/// The media type of a backup.
pub const BACKUP_MEDIA_TYPE: &str = "application/vnd.handfast.backup";

/// What a backup contains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub struct BackupQuery {
    /// Only the keys of subjects, as a file of keys for an earlier backup.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", param(required = false))]
    pub only_keys: bool,
}
