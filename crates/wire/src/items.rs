//! The items of a branch with `for_each`.

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use crate::RawJson;

/// How far the items of a branch have come.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct ItemsView {
    /// The length of the list.
    pub count: u32,
    /// How many have been done or reserved, also if they are undone since.
    pub done: u32,
    /// How many have followed the decision: they are undone, confirmed, cancelled or delivered.
    pub applied: u32,
    /// How many are certainly not done, because the transaction has aborted before.
    pub not_done: u32,
    /// How many were refused, or have failed in their last attempt.
    pub failed: u32,
    /// The first 100 of those.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<FailedItem>,
}

/// An item that was refused, or whose last attempt has failed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct FailedItem {
    /// Its place in the list, from 0.
    pub index: u32,
    /// Its id at the participant.
    pub id: String,
    /// Whether its service has refused it. Otherwise it is tried again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refused: bool,
    /// Whether it needs an operator. `:resolve` of its branch declares exactly these items.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stuck: bool,
    /// The number of attempts of its current call, since the node started.
    #[serde(default)]
    pub attempts: u32,
    /// The last answer of the participant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_answer: Option<String>,
    /// The item itself. Only the role `operate` sees it, as it does the input.
    #[serde(default, skip_serializing_if = "RawJson::is_null")]
    pub item: RawJson,
    /// The output of its `do` or `try`, if that has come.
    #[serde(default, skip_serializing_if = "RawJson::is_null")]
    pub output: RawJson,
}
