//! The task of a line of locks. Only the first run of a line waits at the locks, so a line may have
//! millions, and direct starts get their turn too.
//!
//! The locks alone keep runs apart. A fault of the lines could only change the order, or delay a
//! run.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::RunId,
    key_line::PlacedRun,
    transaction::{Input, Known, Transaction},
};
use handfast_node_base::platform::{backoff::Backoff, partition_host::Partition};
use handfast_node_features::locks::Refused;
use handfast_runtime::{Addressed, Staged, stop_point};
use tokio::time::{sleep, timeout};

use super::{
    ASK_EVERY,
    lines::{LockNames, NewLockLine},
};
use crate::{
    isolation::{Isolation, locking::TakenLocks},
    model::{Rejected, WantedLocks},
};

/// How long one request for a lock waits. It outlives a run that is cancelled meanwhile.
const LOCK_WAIT: Duration = Duration::from_secs(60);

impl Isolation {
    /// Begins the runs of one line, one after the other, until it is empty.
    pub(super) async fn serve_line(self: Arc<Self>, NewLockLine { locks, changed }: NewLockLine) {
        let queued = &self.run_queues.queued;
        let mut backoff = Backoff::new();
        loop {
            let first = queued.lock().by_locks.first_or_remove(&locks);
            let first = match first {
                Ok(first) => first,
                Err(is_awaited) => return self.leave_line(&locks, is_awaited).await,
            };
            let is_replaced = async {
                while queued.lock().by_locks.first(&locks).as_ref() == Some(&first) {
                    changed.notified().await;
                }
            };
            let has_begun = match self.has_turn(&locks, &first).await {
                Ok(true) => tokio::select! {
                    taken = self.wait_for_locks(&first.gid, &locks) => match taken {
                        Ok(taken) => self.begin_queued(&locks, &first, taken).await,
                        Err(refusal) => Err(refusal),
                    },
                    () = is_replaced => Ok(()),
                },
                Ok(false) => {
                    _ = timeout(self.run_queues.pause(), changed.notified()).await;
                    Ok(())
                }
                Err(refusal) => Err(refusal),
            };
            match has_begun {
                Ok(()) | Err(Rejected::Lock(Refused::Held(_))) => backoff = Backoff::new(),
                Err(_) if backoff.next() < ASK_EVERY => backoff.wait().await,
                Err(_) => sleep(self.run_queues.pause()).await,
            }
        }
    }

    /// Whether no run stands before this one, here or at another node. After a loss, a run that may
    /// have begun in the lost time keeps its place until an operator lets it go on.
    async fn has_turn(&self, locks: &LockNames, first: &PlacedRun) -> Result<bool, Rejected> {
        if self.runs.table().has_unread_queued_runs() || self.awaits_outboxes(first) {
            return Err(Rejected::Busy);
        }
        let is_first = self.is_first_of_all_nodes(locks, first).await?;
        Ok(is_first && !self.runs.loss().holds_gid(&first.gid))
    }

    /// Waits for one lock at a time, and holds no other meanwhile.
    async fn wait_for_locks(
        &self,
        gid: &str,
        locks: &LockNames,
    ) -> Result<Vec<TakenLocks>, Rejected> {
        let take = async |names, wait| self.take_wanted(gid, &WantedLocks { names, wait }).await;
        let awaited: Arc<str> = match &locks[..] {
            [only] if self.run_queues.lock_waits.available_permits() > 0 => Arc::clone(only),
            all => match take(all.to_vec(), Duration::ZERO).await {
                Err(Rejected::Lock(Refused::Held(held))) => held.name.into(),
                taken => return Ok(vec![taken?]),
            },
        };
        let permit = timeout(self.run_queues.pause(), self.run_queues.lock_waits.acquire()).await;
        let wait = if permit.is_ok() { LOCK_WAIT } else { Duration::ZERO };
        let mut taken = vec![take(vec![Arc::clone(&awaited)], wait).await?];
        let others = Vec::from_iter(locks.iter().filter(|name| **name != awaited).cloned());
        if !others.is_empty() {
            taken.push(take(others, Duration::ZERO).await?);
        }
        Ok(taken)
    }

    /// Gives a run its locks and begins it, unless it was cancelled or has moved. Both happen in
    /// one job of the partition, because a queued run that holds locks would lose them.
    async fn begin_queued(
        self: &Arc<Self>,
        locks: &LockNames,
        first: &PlacedRun,
        taken: Vec<TakenLocks>,
    ) -> Result<(), Rejected> {
        stop_point::reach("queued_run_has_locks");
        let isolation = Arc::clone(self);
        let locks = Arc::clone(locks);
        let first = first.clone();
        let job = move |partition: &mut Partition<Transaction>| {
            let gid = Arc::clone(&first.gid);
            let may_begin = !isolation.role.is_stopping() && isolation.role.takes_new(&gid);
            let looked = may_begin.then(|| partition.look(&gid).ok()).flatten();
            let Some(looked) = looked else { return Ok((Err(Rejected::Busy), Staged::default())) };
            let known = looked.and_then(|(saved, _)| saved.known).filter(Known::is_queued);
            let mut staged = Staged::default();
            if let Some(Known { run, .. }) = known {
                if let Err(refusal) = hand_over(taken, run) {
                    return Ok((Err(refusal), staged));
                }
                let input = Input::LeaveQueue { run, now_ms: isolation.runs.now_ms() };
                staged = partition.stage([Addressed { stream: gid, input, fresh: false }])?;
            }
            // The line must not choose this run again before the end of the turn.
            isolation.run_queues.queued.lock().by_locks.remove(&locks, &first);
            Ok((Ok(()), staged))
        };
        self.runs.driver().change(job).await?
    }
}

/// From now on, the locks are released when the run has ended.
fn hand_over(taken: Vec<TakenLocks>, run: RunId) -> Result<(), Rejected> {
    taken.into_iter().try_for_each(|locks| locks.begin(run, || Ok(())))
}
