//! The first form of the answer to a signal, a reply or a cancellation.

use serde::{Deserialize, Serialize};

use crate::{Acknowledgement, AcknowledgementStatus};

/// The answer to a signal, a reply or a cancellation. What it reports is on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Acknowledgement", into = "Acknowledgement")]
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
    /// The gid of the transaction that undoes the signal or shows it to an operator, if the run
    /// will not use it.
    pub unused_as: Option<String>,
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

impl From<Acknowledgement> for Receipt {
    fn from(Acknowledgement { gid, branch, status, differs, unused_as }: Acknowledgement) -> Self {
        let ignored = status == AcknowledgementStatus::Ignored;
        let status = match status {
            AcknowledgementStatus::Taken => ReceiptStatus::Taken,
            AcknowledgementStatus::Kept => ReceiptStatus::Kept,
            AcknowledgementStatus::Repeated | AcknowledgementStatus::Ignored => {
                ReceiptStatus::Repeated
            }
        };
        Self { gid, branch, status, differs, ignored, unused_as }
    }
}

impl From<Receipt> for Acknowledgement {
    fn from(Receipt { gid, branch, status, differs, ignored, unused_as }: Receipt) -> Self {
        let status = match status {
            _ if ignored => AcknowledgementStatus::Ignored,
            ReceiptStatus::Taken => AcknowledgementStatus::Taken,
            ReceiptStatus::Kept => AcknowledgementStatus::Kept,
            ReceiptStatus::Repeated => AcknowledgementStatus::Repeated,
        };
        Self { gid, branch, status, differs, unused_as }
    }
}
