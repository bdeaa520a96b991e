//! Types for logging in.

use serde::{Deserialize, Serialize};

/// A request to log in.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// One of the node's tokens: at most 2048 bytes.
    pub token: String,
}

/// Who a caller is to the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Identity {
    /// The name of the caller's token; absent if the node has no tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// `read`, `write` or `operate`. Each includes those before it.
    pub role: String,
    /// Whether the node has tokens. If not, every caller has the role `operate`.
    pub tokens: bool,
    /// What the token is limited to; absent if it may name and see everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
}

/// The lists that limit a token, as they are configured.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Scope {
    /// The resources that its requests may name. If absent: all, but none if there are `sagas`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Vec<String>>,
    /// The stored sagas that it may see and run. If absent: those that use only its resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sagas: Option<Vec<String>>,
    /// Its gids, locks, keys, streams, groups and other names begin with one of these. If absent:
    /// all names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefixes: Option<Vec<String>>,
}
