//! The first forms of lists, their filter, and bulk commands.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use crate::{
    Branch, BulkEditRequest, BulkRequest, BulkResolveRequest, BulkRestartRequest,
    ListedTransaction, Outcome, State, StuckAt, TransactionFilter, TransactionList, Waiting,
    not_null,
};

/// The first form of [`ListedTransaction`], which explains the fields and has more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct TransactionLine {
    pub gid: String,
    pub state: State,
    #[serde(default)]
    pub stuck: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stuck_at: Vec<StuckAt>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<Waiting>,
    pub resources: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saga: Option<String>,
    pub changed_at_ms: u64,
}

convert!(TransactionLine <=> ListedTransaction {
    gid, state, stuck, stuck_at, waiting, resources, saga, changed_at_ms
} and { labels, steps, restarted, queued });

/// The first form of [`TransactionList`], which explains the fields and has more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct TransactionPage {
    pub transactions: Vec<TransactionLine>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
}

impl From<TransactionList> for TransactionPage {
    fn from(TransactionList { transactions, next, unchecked, .. }: TransactionList) -> Self {
        Self { transactions: transactions.into_iter().map(Into::into).collect(), next, unchecked }
    }
}

/// The first form of [`TransactionFilter`], which explains the fields and has more.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema, utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub struct ListFilter {
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub saga: Option<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub waiting: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(minimum = 1), param(minimum = 1))]
    pub limit: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

convert!(ListFilter <=> TransactionFilter {
    state, resource, saga, prefix, error, waiting, limit, after
} and { label, since_ms, until_ms, order });

/// The first form of [`BulkRequest`], which explains the fields and has more.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Bulk {
    pub filter: ListFilter,
    #[serde(default)]
    pub reason: String,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}

convert!(Bulk <=> BulkRequest { filter, reason, dry_run } and {});

/// The first form of [`BulkEditRequest`], which explains the fields and has more.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BulkEdit {
    pub filter: ListFilter,
    pub branch: Branch,
    pub reason: String,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}

convert!(BulkEdit <=> BulkEditRequest { filter, branch, reason, dry_run } and {});

/// The first form of [`BulkResolveRequest`], which explains the fields and has more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BulkResolve {
    pub filter: ListFilter,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    pub outcome: Outcome,
    pub reason: String,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}

convert!(BulkResolve <=> BulkResolveRequest { filter, branch, outcome, reason, dry_run } and {});

/// The first form of [`BulkRestartRequest`], which explains the fields and has more.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct BulkRestart {
    pub filter: ListFilter,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub again: bool,
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}

convert!(BulkRestart <=> BulkRestartRequest { filter, reason, version, again, dry_run } and {});
