//! In a spread cluster, named locks are at the owner (leader), while each node's *share* runs the
//! transactions of some *blocks* (hash slots of gids). In a *sweep*, a share's background task
//! compares the owner's locks for its blocks with its transactions.
//!
//! The share thus learns the locks of transactions that have moved here. It also releases the locks
//! that would otherwise be held forever: their grant or their release was lost, or their share died
//! before the run began.
//!
//! A lock belongs to the one attempt that asked for it. If this share has the block and does not
//! know that attempt, no run can begin with the lock any more. The lock is then needed only if the
//! log shows an open transaction that needs its locks, or an ended one with a step that may still
//! run.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use handfast_core::{id::RunId, share::Blocks, transaction::Transaction};
use handfast_node_base::platform::{cluster::node_calls::To, partition_host::Partition};
use handfast_node_features::locks::{ByGid, ListLocks, ReleaseLocks};
use tokio::time::{Instant, sleep};

use super::{LocksAtOwner, may_have_begun, running_steps::Origin};
use crate::model::Rejected;

/// The time between two sweeps, unless blocks have moved to this share.
const SWEEP_EVERY: Duration = Duration::from_secs(1);
/// What each listed transaction adds to that time, so that sweeps stay a small part of the load.
const PAUSE_EACH: Duration = Duration::from_micros(100);
/// Time between two looks at the share's blocks.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Most transactions that are looked up between two turns.
const LOOKED_UP_MAX: usize = 64;

/// How many transactions a sweep has found with locks.
#[derive(Default)]
struct SweepCounts {
    listed: u32,
    released: usize,
}

/// Sweeps regularly, and at once when blocks have come.
pub(super) async fn keep_sweeping(locks: Arc<LocksAtOwner>) {
    let members = &locks.members;
    let mut due = Instant::now();
    while !locks.role.is_stopping() {
        let held = members.holding.blocks();
        let is_due = Instant::now() >= due;
        let blocks = if is_due { held } else { held.without(locks.table.lock().known) };
        if !blocks.is_empty() {
            match locks.try_sweep(blocks).await {
                Ok(swept) if is_due => {
                    due = Instant::now() + SWEEP_EVERY + PAUSE_EACH * swept.listed;
                }
                Ok(_) => {}
                Err(_) => sleep(SWEEP_EVERY / 4).await,
            }
        }
        sleep(LOOK_EVERY).await;
    }
}

impl LocksAtOwner {
    /// Sweeps these blocks once. Returns the number of transactions whose locks it has released; 0
    /// after a failure.
    pub(super) async fn sweep(self: &Arc<Self>, blocks: Blocks) -> usize {
        self.try_sweep(blocks).await.unwrap_or_default().released
    }

    async fn try_sweep(self: &Arc<Self>, mut blocks: Blocks) -> Result<SweepCounts, Rejected> {
        let members = &self.members;
        let mut swept = SweepCounts::default();
        while !blocks.is_empty() {
            let listed = members.call(To::Owner, ListLocks::In(blocks)).await;
            let listed = listed.map_err(|_| Rejected::Busy)?;
            self.table.are_granted.store(!listed.is_on_hold, Ordering::Relaxed);
            swept.listed = swept.listed.saturating_add(listed.held.len() as u32);
            let held = self.unneeded(listed.held).await?;
            if !held.is_empty() {
                // Another share may have held these blocks when their streams were read.
                self.role.ownership().confirm().await.map_err(|_| Rejected::Stopping)?;
                swept.released += held.len();
                members.call(To::Owner, ReleaseLocks { held }).await.map_err(|_| Rejected::Busy)?;
            }
            let mut table = self.table.lock();
            table.swept(blocks.without(listed.rest));
            let gone = Blocks::ALL.without(members.holding.blocks());
            table.known = table.known.with(blocks.without(listed.rest)).without(gone);
            blocks = listed.rest;
        }
        Ok(swept)
    }

    /// Returns the listed locks that no transaction needs, and adopts the others.
    async fn unneeded(self: &Arc<Self>, mut listed: ByGid) -> Result<ByGid, Rejected> {
        let is_open = |run| self.runs.table().gid(run).is_some();
        listed.retain_mut(|(gid, held)| {
            held.retain(|held| !self.table.needs(gid, held.asker, is_open));
            !held.is_empty()
        });
        let mut unneeded = Vec::new();
        for some in listed.chunks(LOOKED_UP_MAX) {
            let locks = Arc::clone(self);
            let some = some.to_vec();
            unneeded.extend(
                self.runs.ask(move |partition| locks.locks_of_ended(partition, some)).await??,
            );
        }
        Ok(unneeded)
    }

    /// The origin of an ended transaction whose locks a sweep has found.
    fn origin(&self, gid: &str) -> Origin {
        if self.table.were_taken_here(gid) {
            return Origin::Here;
        }
        let table = self.table.lock();
        let is_first_sweep = !table.known.holds(gid) || table.unswept.contains(gid);
        if is_first_sweep { Origin::Elsewhere } else { Origin::Forgotten }
    }

    /// The locks of the transactions that need none now. On the partition's thread, so that no run
    /// ends between the look at it and the adoption of its locks.
    fn locks_of_ended(
        &self,
        partition: &mut Partition<Transaction>,
        listed: ByGid,
    ) -> Result<ByGid, Rejected> {
        let mut ended = Vec::new();
        for (gid, mut held) in listed.into_iter().filter(|(gid, _)| self.role.holds(gid)) {
            // A transaction with damaged records may be open, so its locks stay.
            let Ok(seen) = partition.look(&gid) else { continue };
            let (saved, live) = seen.unwrap_or_default();
            let open = match &saved.known {
                Some(known) => {
                    let needs_them = known.needs_locks() || may_have_begun(&self.runs, &gid, known);
                    needs_them.then_some(known.run)
                }
                None => live.voting.map(|voting| voting.run),
            };
            if let Some(run) = open {
                self.table.adopt(&gid, run, held);
                continue;
            }
            let has_ended = saved.known.as_ref().is_some_and(|known| known.finished);
            let is_unclear =
                |epoch| !has_ended && self.runs.loss().is_before(RunId { epoch, number: 0 });
            let unclear = held.extract_if(.., |held| is_unclear(held.asker.epoch));
            let unclear: Vec<_> = unclear.map(|held| held.lock).collect();
            if !unclear.is_empty() && !self.table.lock().known.holds(&gid) {
                super::report_lost(&gid, &unclear.join(", "));
            }
            if let Some(known) = saved.known.filter(|_| !held.is_empty())
                && self.steps.keep_locks(&gid, (&known, self.origin(&gid)), |_| async {})
            {
                // A later sweep releases them. It would pass over the adopted locks of an open run.
                if known.finished {
                    self.table.adopt(&gid, known.run, held);
                }
                continue;
            }
            for held in &held {
                self.table.lock().remove(&gid, held.asker);
            }
            ended.extend((!held.is_empty()).then_some((gid, held)));
        }
        if !ended.is_empty() {
            // A transaction's end may not be on disk yet. The next node to run it would go on
            // without the locks.
            partition.flush(self.runs.now_ms())?;
        }
        Ok(ended)
    }
}
