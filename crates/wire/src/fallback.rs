//! What a transaction does when a step is refused, and after an abort.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

/// What happens if a service refuses a step or a reservation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum OnRefusal {
    /// The transaction aborts.
    #[default]
    Abort,
    /// The transaction goes on, and the output of the branch is null. It still aborts if an earlier
    /// attempt may have been done.
    Continue,
}

/// The decision after which a delivery is made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum When {
    /// After the commit.
    #[default]
    Committed,
    /// After an abort and its undos. Its templates can use `reason`.
    Aborted,
}
