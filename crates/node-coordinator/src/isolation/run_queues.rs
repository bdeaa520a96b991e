//! Lets queued runs begin, in the order of their starts, each when it has all of its locks.
//!
//! Runs that need the same locks stand in one *line*. Only the first run of a line waits at the
//! locks, so a line may have millions, and direct starts get their turn too. Each line has a task
//! that does this waiting. The lines are in memory only, and follow the machines: each run's place
//! is in its plan, so a start of the node or the move of a block restores them.
//!
//! The locks alone keep runs apart. A fault of the lines could only change the order, or delay a
//! run.

mod across;
mod lines;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use handfast_core::{
    id::RunId,
    plan::QueueTerms,
    transaction::{Input, Known, Transaction},
};
use handfast_node_base::platform::{backoff::Backoff, partition_host::Partition};
use handfast_node_features::locks::Refused;
use handfast_runtime::{Addressed, Staged, stop_point};
use handfast_wire as wire;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, Semaphore},
    time::{sleep, timeout},
};

pub(crate) use self::across::{FindLockHolder, FirstInLine, NextPlace};
use self::lines::{LockNames, PlacedRun, RunLines};
use super::{Isolation, locking::TakenLocks};
use crate::model::{Begin, Rejected, WantedLocks};

/// How long one request for a lock waits. It outlives a run that is cancelled meanwhile.
const LOCK_WAIT: Duration = Duration::from_secs(60);
/// Most lines that wait at their locks. The others ask from time to time.
const WAITING_LINES_MAX: usize = 1_024;
/// The least time between two such questions, and what each line adds to it.
const ASK_EVERY: Duration = Duration::from_secs(1);
const PAUSE_EACH: Duration = Duration::from_millis(1);
/// How long a start waits for the record of its queued run, which is the machine's response.
const RECORDED_WITHIN_MS: u64 = 1_000;

pub(super) struct RunQueues {
    lines: Mutex<RunLines>,
    /// A permit for each line that waits at a lock.
    lock_waits: Semaphore,
}

impl Default for RunQueues {
    fn default() -> Self {
        Self { lines: Mutex::default(), lock_waits: Semaphore::new(WAITING_LINES_MAX) }
    }
}

impl RunQueues {
    /// Forgets the runs of blocks that have left.
    pub(super) fn dropped(&self, blocks: handfast_core::share::Blocks) {
        self.lines.lock().retain(|gid| !blocks.holds(gid));
    }

    /// The time between two looks of a line that nothing wakes. It bounds the work of all lines.
    fn pause(&self) -> Duration {
        let lines = u32::try_from(self.lines.lock().len()).unwrap_or(u32::MAX);
        ASK_EVERY.max(PAUSE_EACH * lines)
    }
}

impl Isolation {
    /// Whether runs may be queued. A node of 0.5.0 could not read them.
    pub(crate) fn may_queue_runs(&self) -> bool {
        !self.runs.has_older_nodes()
    }

    /// Whether runs are queued here for the locks of this one.
    pub(crate) fn has_line_for(&self, begin: &Begin) -> bool {
        self.run_queues.lines.lock().first(&sorted_locks(begin)).is_some()
    }

    /// Makes a new run wait for its locks after its record, and not before.
    pub(crate) async fn queue_for_locks(&self, begin: &mut Begin) {
        let locks = Vec::from_iter(sorted_locks(begin).iter().map(ToString::to_string));
        let Some(terms) = &mut begin.terms else { return };
        let since_ms = self.runs.now_ms();
        let deadline_after_ms = terms.deadline_ms.take().map(|at| at.saturating_sub(since_ms));
        begin.locks = WantedLocks::default();
        let place = self.next_place().await;
        terms.queue = Some(Box::new(QueueTerms { place, since_ms, locks, deadline_after_ms }));
        begin.wait_ms = RECORDED_WITHIN_MS;
    }

    /// Follows which runs are queued, and starts a task for each new line.
    pub(crate) fn watch_queued_runs(self: &Arc<Self>, partition: &mut Partition<Transaction>) {
        let isolation = Arc::clone(self);
        partition.on_change(Arc::new(move |gid, saved, _, _| {
            let Some(known) = saved.known.as_ref().filter(|it| it.queue_terms().is_some()) else {
                return;
            };
            isolation.begin_if_it_has_locks(gid, known);
            if let Some((locks, changed)) = isolation.run_queues.lines.lock().follow(gid, known) {
                let line = Arc::clone(&isolation).serve_line(locks, changed);
                isolation.role.tasks().spawn_unboxed(Box::pin(line));
            }
        }));
    }

    /// A run that has got its locks in a lost part of the log goes on with them, out of turn, when
    /// an operator lets it. Another run could otherwise work on what it has half done.
    fn begin_if_it_has_locks(&self, gid: &Arc<str>, known: &Known) {
        if self.has_locks_from_lost_time(gid, known) && !self.runs.loss().holds(gid, known.run) {
            self.runs.send(gid, Input::LeaveQueue { run: known.run, now_ms: self.runs.now_ms() });
        }
    }

    /// Whether a queued run from before a loss holds all of its locks.
    pub(super) fn has_locks_from_lost_time(&self, gid: &str, known: &Known) -> bool {
        let is_from_before = known.is_queued() && self.runs.loss().is_before(known.run);
        known.queue_terms().filter(|_| is_from_before).is_some_and(|terms| {
            let held = self.locks.held_by(gid);
            terms.locks.iter().all(|lock| held.contains(lock))
        })
    }

    /// The queued runs of this coordinator, by their sagas.
    pub(crate) fn saga_queues(&self) -> Vec<wire::SagaQueue> {
        self.run_queues.lines.lock().by_saga()
    }

    /// Begins the runs of one line, one after the other, until it is empty.
    async fn serve_line(self: Arc<Self>, locks: LockNames, changed: Arc<Notify>) {
        let lines = &self.run_queues.lines;
        let mut backoff = Backoff::new();
        loop {
            let first = lines.lock().first_or_remove(&locks);
            let first = match first {
                Ok(first) => first,
                Err(is_awaited) => return self.leave_line(&locks, is_awaited).await,
            };
            let is_replaced = async {
                while lines.lock().first(&locks).as_ref() == Some(&first) {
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
        if self.runs.table().has_unread_queued_runs() {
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
            isolation.run_queues.lines.lock().remove(&locks, &first);
            Ok((Ok(()), staged))
        };
        self.runs.driver().change(job).await?
    }
}

fn sorted_locks(begin: &Begin) -> LockNames {
    BTreeSet::from_iter(&begin.locks.names).into_iter().cloned().collect()
}

/// From now on, the locks are released when the run has ended.
fn hand_over(taken: Vec<TakenLocks>, run: RunId) -> Result<(), Rejected> {
    taken.into_iter().try_for_each(|locks| locks.begin(run, || Ok(())))
}
