//! Types for the configuration of a running node.

use serde::{Deserialize, Serialize};

/// What a reload has done. The lists name settings, such as `auth.tokens.app`, `tls` or
/// `resources.bank`, and never their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Reloaded {
    /// What this reload has changed. Empty if the node had noticed the changes before.
    pub applied: Vec<String>,
    /// New resources that requests cannot name yet, because their claim or the search for their
    /// orphans goes on.
    pub starting: Vec<String>,
    /// What differs from the running configuration, and takes effect only at a restart.
    pub restart_needed: Vec<String>,
    /// Settings that work, but may not be intended.
    pub warnings: Vec<String>,
}
