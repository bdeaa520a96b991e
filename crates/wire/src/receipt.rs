//! The answer to a signal, a reply or a cancellation.

use serde::{Deserialize, Serialize};

/// The answer to a signal, a reply or a cancellation. What it reports is on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Receipt {
    /// The gid of the transaction.
    pub gid: String,
    /// The branch that it concerns.
    pub branch: String,
    /// What became of it.
    pub status: ReceiptStatus,
    /// Whether a repeat has other data than the first. The first counts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub differs: bool,
    /// The gid of the transaction that undoes the signal or shows it to an operator, if the run
    /// will not use it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unused_as: Option<String>,
}

impl Receipt {
    /// The answer to a message that is no repeat with other data.
    pub fn new(gid: String, branch: String, status: ReceiptStatus) -> Self {
        Self { gid, branch, status, differs: false, unused_as: None }
    }
}

/// What became of a signal, a reply or a cancellation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReceiptStatus {
    /// It has taken effect.
    Taken,
    /// It came early, and is kept until the branch's turn.
    Kept,
    /// It had come before, and counts once.
    Repeated,
    /// The run does not use this signal: the wait's `accept` is false, and it is not stored; or it
    /// is undone, by the transaction `unused_as`.
    Ignored,
}
