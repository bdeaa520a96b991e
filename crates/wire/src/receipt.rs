//! The answer to a signal, a reply or a cancellation.

use serde::{Deserialize, Serialize};

/// The answer to a signal, a reply or a cancellation. What it reports is on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "WrittenReceipt", into = "WrittenReceipt")]
pub struct Receipt {
    /// The gid of the transaction.
    pub gid: String,
    /// The branch that it concerns.
    pub branch: String,
    /// What became of it, unless it is `ignored`.
    pub status: ReceiptStatus,
    /// Whether a repeat has other data than the first. The first counts.
    pub differs: bool,
    /// Whether the wait's `accept` is false for this signal, which is written as `status: ignored`.
    /// Programs match on all variants of [`ReceiptStatus`], so `status` is then
    /// [`Repeated`](ReceiptStatus::Repeated), which has no effect either.
    pub ignored: bool,
}

/// What became of a signal, a reply or a cancellation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReceiptStatus {
    /// It has taken effect.
    Taken,
    /// It came early, and is kept until the branch's turn.
    Kept,
    /// It had come before, and counts once.
    Repeated,
}

/// The answer to a signal, a reply or a cancellation. What it reports is on disk.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct WrittenReceipt {
    /// The gid of the transaction.
    gid: String,
    /// The branch that it concerns.
    branch: String,
    /// What became of it.
    status: WrittenStatus,
    /// Whether a repeat has other data than the first. The first counts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    differs: bool,
}

/// What became of a signal, a reply or a cancellation.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = ReceiptStatus))]
#[serde(rename_all = "snake_case")]
pub(crate) enum WrittenStatus {
    /// It has taken effect.
    Taken,
    /// It came early, and is kept until the branch's turn.
    Kept,
    /// It had come before, and counts once.
    Repeated,
    /// The wait's `accept` is false for this signal. It is not stored.
    Ignored,
}

impl From<WrittenReceipt> for Receipt {
    fn from(WrittenReceipt { gid, branch, status, differs }: WrittenReceipt) -> Self {
        let ignored = status == WrittenStatus::Ignored;
        let status = match status {
            WrittenStatus::Taken => ReceiptStatus::Taken,
            WrittenStatus::Kept => ReceiptStatus::Kept,
            WrittenStatus::Repeated | WrittenStatus::Ignored => ReceiptStatus::Repeated,
        };
        Self { gid, branch, status, differs, ignored }
    }
}

impl From<Receipt> for WrittenReceipt {
    fn from(Receipt { gid, branch, status, differs, ignored }: Receipt) -> Self {
        let status = match status {
            _ if ignored => WrittenStatus::Ignored,
            ReceiptStatus::Taken => WrittenStatus::Taken,
            ReceiptStatus::Kept => WrittenStatus::Kept,
            ReceiptStatus::Repeated => WrittenStatus::Repeated,
        };
        Self { gid, branch, status, differs }
    }
}
