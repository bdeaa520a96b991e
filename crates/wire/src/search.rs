//! The search for an id from a log.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

/// What to search for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub struct Search {
    /// An id, a name or its beginning, or a label as `TEXT` or `NAME=TEXT`: 1 to 1024 bytes.
    pub q: String,
}

/// The result of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Searched {
    /// What was found: exact matches first, then names that begin with the text.
    pub found: Vec<Found>,
    /// Where the search could not look, or found more than it shows; one sentence for each place.
    /// If this is absent, `found` has everything.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incomplete: Vec<String>,
}

/// One thing that a search found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Found {
    /// `transaction`, `lock`, `key`, `stream`, `saga`, `group` or `resource`. Later releases may
    /// add others.
    pub kind: String,
    /// Its name; of a transaction, the gid.
    pub name: String,
    /// The scope of a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// What matched: `gid`, `branch id`, `message id`, `trace id`, `label`, `name` or `prefix`.
    pub by: String,
}
