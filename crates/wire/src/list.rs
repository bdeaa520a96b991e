//! Lists of transactions, and their filter.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::{CurrentStep, State, Waiting, not_null};

/// A transaction in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct TransactionLine {
    /// The gid of the transaction.
    pub gid: String,
    /// What the transaction waits for, or how it ended.
    pub state: State,
    /// Whether the transaction needs an operator.
    #[serde(default)]
    pub stuck: bool,
    /// Where the transaction needs an operator; absent if it does not, or if this could not be
    /// read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stuck_at: Vec<StuckAt>,
    /// The branches that wait for a signal, a time or a reply now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<Waiting>,
    /// The resources of its branches.
    pub resources: Vec<String>,
    /// The saga that this is a run of, with its version: `order@3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saga: Option<String>,
    /// When the transaction last changed, in milliseconds since 1970.
    pub changed_at_ms: u64,
    /// The labels, by their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The branches at which an open run is now: at most 4, the failing ones first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<CurrentStep>,
    /// Whether an operator has restarted this aborted run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restarted: bool,
    /// Present while the run waits for its turn to begin. Its state is then `running`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queued: Option<crate::QueuedRun>,
}

impl TransactionLine {
    /// A transaction of which nothing else is known.
    pub fn new(gid: String, state: State, changed_at_ms: u64) -> Self {
        Self {
            gid,
            state,
            stuck: false,
            stuck_at: Vec::new(),
            waiting: Vec::new(),
            resources: Vec::new(),
            saga: None,
            changed_at_ms,
            labels: BTreeMap::new(),
            steps: Vec::new(),
            restarted: false,
            queued: None,
        }
    }
}

/// A part of a transaction that needs an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct StuckAt {
    /// The branch. It is absent if Handfast cannot learn from the caller's service whether its
    /// local transaction has committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// The resource of the branch or service.
    pub resource: String,
    /// The beginning of the last answer. If the node no longer has it in memory, this is the answer
    /// with which the branch became stuck.
    pub last_answer: String,
}

/// One page of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct TransactionPage {
    /// The transactions. There may be fewer than `limit`, or none, although other pages follow.
    pub transactions: Vec<TransactionLine>,
    /// The value of `after` for the next page; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// What this page may lack, because a node of the cluster is away. Absent if it lacks nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
    /// Present on the first of several pages in the order `changed`. A transaction that changes
    /// moves to the top of that order, so later pages may lack it. After the last page, pass this
    /// as `after`: those pages have the transactions that existed at the first page, and have
    /// changed since. Some of them have been listed before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recheck: Option<String>,
}

/// The order of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ListOrder {
    /// The transaction that changed last comes first.
    Changed,
    /// By gid, descending. The pages have each run once, if it fits the filter all the time.
    Gid,
}

/// Filters of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema, utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub struct ListFilter {
    /// The name of a state, or `open` (not finished), `in-doubt` (decided or being decided, but not
    /// finished), `queued`, `stuck`, or `retrying` (a call has failed three times or more, and is
    /// repeated).
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// Only transactions with a branch at this resource. With state `stuck`, only those that are
    /// stuck there.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    /// Only runs of this saga: `order` for all versions, or `order@3` for one.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub saga: Option<String>,
    /// Only transactions whose gid starts with this text.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Only transactions with a branch that is mixed, stuck or retrying with this error; with
    /// `resource`, at that resource. Ids and numbers in it are ignored, except for an HTTP status.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// If true, only transactions that are queued, or wait for a signal, a time or a reply; if
    /// false, only others.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub waiting: Option<bool>,
    /// The maximum number of transactions on a page, 1 to 500; default 50.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(minimum = 1), param(minimum = 1))]
    pub limit: Option<u32>,
    /// The `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// Only transactions with all of these labels, at most 8. Each is `NAME=TEXT`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub label: Vec<String>,
    /// Only transactions that last changed at this time or later, in milliseconds since 1970.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// Only transactions that last changed before this time, in milliseconds since 1970.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
    /// The order of the pages; `changed` by default. Bulk commands always go by `gid`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub order: Option<ListOrder>,
}
