//! Readers: one state of a participant, kept for as long as it is read.

use std::time::Duration;

use handfast_core::{
    vote::{Cause, Refusal},
    work::{Rows, Work},
};

use crate::{
    Pending,
    refusal::{WRONG_WORK, refusal},
};

/// Reads one state of a participant, writes nothing, and locks no rows.
///
/// Dropping it ends the snapshot, and stops a statement that runs. After an error, or a call whose
/// future was dropped, it is of no more use.
pub trait Reader: Send {
    /// Fixes the snapshot, quickly: commits wait meanwhile. `work` is all that will be read; a
    /// system that keeps no versions reads it now. It is called once.
    fn open<'a>(
        &'a mut self,
        work: &'a [Work],
        within: Duration,
    ) -> Pending<'a, Result<(), Refusal>>;

    /// The rows of `work`, which stood at `index` in the list given to [`Reader::open`].
    fn read<'a>(
        &'a mut self,
        index: usize,
        work: &'a Work,
        within: Duration,
    ) -> Pending<'a, Result<Vec<Rows>, Refusal>>;

    /// Lets others read the open snapshot, for as long as this reader lives.
    fn share(&mut self) -> Pending<'_, Result<Shared, Refusal>> {
        let why =
            "it cannot share a snapshot; read it in a transaction with the isolation `snapshot`";
        Box::pin(async move { Err(refusal(WRONG_WORK, Cause::Request, why)) })
    }
}

/// How an application joins a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shared {
    /// The database's name for it.
    pub snapshot: Option<String>,
    /// The statements that begin a transaction in it.
    pub begin: Vec<String>,
    /// The event store's last position in it.
    pub position: Option<u64>,
}

pub(crate) fn not_taken() -> Refusal {
    refusal(WRONG_WORK, Cause::Request, "it takes no snapshots; leave `isolation` out")
}
