//! Operator commands to all transactions that a filter selects.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::{ListFilter, Outcome, not_null};

/// A bulk command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Bulk {
    /// The transactions to which the command is given.
    pub filter: ListFilter,
    /// Why; required for `:rerun`. The reasons of `:abort` and `:rerun` are kept with the
    /// transactions.
    #[serde(default)]
    pub reason: String,
    /// Only return what would happen, like `?dry_run=true`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}

/// Gives a branch of many transactions the same new calls.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BulkEdit {
    /// The transactions to which the command is given.
    pub filter: ListFilter,
    /// The branch, as in `:edit` of one transaction. It is refused if its resource or kind differs.
    pub branch: super::Branch,
    /// Why; kept with the transactions.
    pub reason: String,
    /// Only return what would happen, like `?dry_run=true`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}

/// Declares how branches of many transactions ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BulkResolve {
    /// The transactions to which the command is given.
    pub filter: ListFilter,
    /// The name of the branch, which must be stuck or have ended against the decision. If absent,
    /// every branch that is stuck. With a `resource` in the filter, only branches at that resource.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// How the branches ended, as the operator saw it: `committed` or `aborted`.
    pub outcome: Outcome,
    /// Why; kept with the transactions.
    pub reason: String,
    /// Only return what would happen, like `?dry_run=true`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}

/// Moves the deadlines of many runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BulkExtend {
    /// The transactions to which the command is given.
    pub filter: ListFilter,
    /// By how much, such as `3d`.
    pub by: String,
    /// Why; kept with the transactions.
    #[serde(default)]
    pub reason: String,
    /// As in `:extend` of one transaction.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outlast_barriers: bool,
    /// Only return what would happen, like `?dry_run=true`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}

/// Erases the data of finished transactions. It has either `gid` or `filter`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Erase {
    /// The transaction to erase.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub gid: Option<String>,
    /// The transactions to erase, such as those with a customer's label.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub filter: Option<ListFilter>,
    /// Why; kept with the transactions, so it should name no person.
    #[serde(default)]
    pub reason: String,
    /// Only return what would happen, like `?dry_run=true`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
}

/// The result of a bulk command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct BulkDone {
    /// Whether this was a dry run: nothing has changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// The transactions that accepted the command; in a dry run, those that would accept it.
    pub taken: Vec<String>,
    /// In a dry run, the warnings by gid: for example, that a transaction would become mixed.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub warnings: std::collections::BTreeMap<String, String>,
    /// The transactions that were already committed, or aborted, as the command wants.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub already: Vec<String>,
    /// The transactions that refused the command, each with the reason.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub refused: std::collections::BTreeMap<String, String>,
    /// The transactions whose node did not answer. They may have got the command.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<String>,
    /// What the filter may have missed, because a node of the cluster is away.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
    /// The value of the filter's `after` for the next page; absent when all are done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}
