//! Types for logging in.

use serde::{Deserialize, Serialize};

/// A request to log in.
#[derive(Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// One of the node's tokens, of at most 2048 bytes; or a JWT, of at most 48 KiB.
    pub token: String,
}

/// Who a caller is to the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Identity {
    /// The name of the caller's token, or of who has signed on; absent if the node has no tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// `read`, `write` or `operate`. Each includes those before it.
    pub role: String,
    /// Whether the node has tokens. If not, every caller has the role `operate`.
    pub tokens: bool,
    /// What the token is limited to; absent if it may name and see everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
    /// Whether the caller sees only states and names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_payloads: bool,
    /// When the JWT of a caller who has signed on expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<u64>,
    /// True if the node runs with `serve --dev`, and otherwise absent. Only `GET /v1/login` has it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dev: bool,
}

/// How a browser signs in at the issuer. All is absent if it cannot.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SignOn {
    /// Where to send the browser.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The browser must come back with this `state`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// A secret that the browser keeps until it comes back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verifier: Option<String>,
}

/// What a browser has when it comes back from the issuer.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct FinishSignOn {
    /// The issuer's code.
    pub code: String,
    /// The secret from the beginning.
    pub verifier: String,
    /// The address of the page, as at the beginning.
    pub redirect_uri: String,
}

/// The lists that limit a token, as they are configured.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Scope {
    /// The resources that its requests may name. If absent: all, but none if there are `sagas`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Vec<String>>,
    /// The stored sagas that it may see and run. If absent: those that have one of its prefixes,
    /// and use only its resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sagas: Option<Vec<String>>,
    /// Its gids, locks, keys, streams, groups and other names begin with one of these. If absent:
    /// all names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefixes: Option<Vec<String>>,
}
