//! Locks that a transaction holds from before its first branch until it has ended everywhere.

use std::{cell::LazyCell, collections::HashSet, sync::Arc};

use handfast_core::{id::RunId, transaction::Transaction};
use handfast_runtime::Addressed;

use super::{Coordinator, Rejected, WantedLocks, loss::Loss};
use crate::locks::{Locks, Taken};

impl Coordinator {
    /// Takes the locks of a transaction that has not begun yet. `None` if there is nothing to take:
    /// it wants none, or has begun already.
    pub(super) async fn take_locks(
        &self,
        gid: &str,
        is_new: bool,
        WantedLocks { names, wait }: &WantedLocks,
    ) -> Result<Option<Taken>, Rejected> {
        if names.is_empty() || !is_new && self.look(gid).await?.is_some() {
            return Ok(None);
        }
        let taken = self.inner.locks.take(gid, self.inner.runs.epoch, names, *wait).await;
        // The same request may have come twice. Then the first one has, or had, the locks.
        if !is_new && self.look(gid).await?.is_some() {
            return Ok(None);
        }
        self.inner.unless_handing_over(taken.map(Some).map_err(Rejected::from))
    }

    /// Hands a new run to its machine. From then on it holds the locks until it has ended.
    pub(super) fn submit(
        &self,
        begin: Addressed<Transaction>,
        run: RunId,
        taken: Option<Taken>,
    ) -> Result<(), Rejected> {
        // Before the machine has the input, because it may end at once.
        taken.iter().for_each(Taken::keep);
        self.inner.driver.try_send(begin).inspect_err(|_| drop(self.inner.forget(run)))?;
        taken.into_iter().for_each(Taken::begun);
        Ok(())
    }
}

/// After a start: releases the locks of transactions that are not open. Of one that had not been
/// recorded, nothing can have happened. But if the log has lost its end, its records may be gone.
pub(super) fn release_ended<'a>(
    locks: &Locks,
    open: impl Iterator<Item = &'a Arc<str>>,
    loss: &Loss,
) {
    // Only if a transaction has a lock: millions may be open.
    let open = LazyCell::new(|| open.map(|gid| &**gid).collect::<HashSet<&str>>());
    locks.release_unneeded(|gid, epoch| {
        let is_unclear = !open.contains(gid) && loss.is_before(RunId { epoch, number: 0 });
        if is_unclear {
            let locks = locks.held_by(gid).join(", ");
            tracing::error!(
                gid,
                locks,
                "the log has lost what became of a transaction with locks: look at its \
                 participants, then use `handfast lock release`"
            );
        }
        is_unclear || open.contains(gid)
    });
}
