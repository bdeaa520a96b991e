//! The first forms of a transaction's request and view.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use crate::{
    AbortReason, AckWhen, Ask, Asking, Branch, BranchView, Decide, Outcome, ResolveRequest,
    ResultSet, State, TimelineEntry, TransactionIsolation, TransactionRequest, TransactionView,
    Wait, Waiting, not_null,
};

/// The first form of [`TransactionRequest`], which explains the fields and has more.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BeginTransaction {
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub gid: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ack: Option<AckWhen>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hold: bool,
    #[serde(default, skip_serializing_if = "Decide::is_log")]
    pub decide: Decide,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub isolation: Option<TransactionIsolation>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open: bool,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub joinable: bool,
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub sessions: std::collections::BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_ms: Option<u64>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub deadline: Option<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub input: Option<serde_json::Value>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub ask: Option<Ask>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locks: Vec<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub lock_wait_ms: Option<u64>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub lock_wait: Option<String>,
    #[serde(default)]
    pub branches: Vec<Branch>,
}

convert!(BeginTransaction <=> TransactionRequest {
    gid, timeout_ms, timeout, ack, wait, hold, decide, isolation, open, owner, joinable, sessions,
    deadline_ms, deadline, input, ask, locks, lock_wait_ms, lock_wait, branches
} and { labels, written });

/// The first form of [`TransactionView`], which explains the fields and has more.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Transaction {
    pub gid: String,
    pub outcome: Outcome,
    pub state: State,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saga: Option<String>,
    #[serde(default, skip_serializing_if = "Decide::is_log")]
    pub decide: Decide,
    #[serde(default)]
    pub stuck: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<Waiting>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub past_no_return: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<AbortReason>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decided_at_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_at_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asking: Option<Asking>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locks: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<serde_json::Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace_id: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub joinable: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join: Option<crate::join::Ticket>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sessions: BTreeMap<String, crate::Session>,
    #[serde(default)]
    pub branches: Vec<BranchView>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub results: BTreeMap<String, Vec<ResultSet>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<TimelineEntry>,
}

convert!(Transaction <=> TransactionView {
    gid, outcome, state, saga, decide, stuck, waiting, past_no_return, reason, decided_at_ms,
    deadline_at_ms, asking, locks, input, trace_id, joinable, join, sessions, branches, results,
    timeline
} and { labels, step_failures, restart_of, restarted_as, later_try, queued, parent, erased });

/// The first form of [`ResolveRequest`], which explains the fields and has more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Resolve {
    pub branch: String,
    pub outcome: Outcome,
    pub reason: String,
}

convert!(Resolve <=> ResolveRequest { branch, outcome, reason } and { output });
