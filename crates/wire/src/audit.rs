//! The audit trail: the commands that operators have given.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
#[cfg(feature = "openapi")]
use utoipa::{IntoParams, ToSchema};

/// One command in the audit trail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct AuditEntry {
    /// Its place in the trail. Later entries have higher numbers, with gaps.
    pub id: u64,
    /// When it was given, in milliseconds since 1970.
    pub at_ms: u64,
    /// The name of the token, or `anonymous` if the node has no tokens.
    pub by: String,
    /// The method and the route, such as `POST /v1/transactions/{gid}:resolve`.
    pub command: String,
    /// What the path names, such as the gid.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub target: String,
    /// The names, numbers and flags of the request; never its SQL, calls, headers or data.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub arguments: BTreeMap<String, String>,
    /// Why: the `reason` of the body, or else the header `Handfast-Reason`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The `X-Request-Id` of the answer, which the node's log has too.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub request_id: String,
    /// What came of it.
    pub result: AuditResult,
    /// The code of the error, if the answer was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The transactions that accepted a bulk command.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taken: Vec<String>,
}

/// What came of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum AuditResult {
    /// It was carried out.
    Done,
    /// It was taken, and went on after this was written.
    Accepted,
    /// It was answered with an error.
    Refused,
    /// It may have been carried out: it still runs, its caller hung up, or the node ended first.
    #[default]
    Unknown,
}

impl AuditResult {
    /// Its name in JSON and in queries.
    pub fn name(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Accepted => "accepted",
            Self::Refused => "refused",
            Self::Unknown => "unknown",
        }
    }
}

/// Selects entries of the audit trail. All given conditions must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub struct AuditFilter {
    /// Only commands of the token with this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// Only those whose `command` contains this text, such as `resolve` or `DELETE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// Only those that have this name as `target`, as an argument, or in `taken`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// Only those with this result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", param(inline))]
    pub result: Option<AuditResult>,
    /// Only those since this time, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// Only those before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
    /// The most entries of a page: 1 to 1000, default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// The `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// A page of the audit trail.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct AuditPage {
    /// The entries, the newest first.
    pub entries: Vec<AuditEntry>,
    /// The value of `after` for the next page; absent on the last one. A page that is short, or
    /// empty, may have it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}
