//! Lets queued runs begin in the order of their starts: each when its delay is over, its key has a
//! slot for it, and it has all of its locks.
//!
//! `queued` knows where each run stands. That is in memory only, and follows the machines: each
//! run's place is in its plan, so a start of the node or the move of a block restores it. One task
//! gives out the `slots` of all `key_lines`, and each of the `lines` of locks has a `lock_task`.

mod across;
mod key_lines;
mod lines;
mod lock_task;
mod queued;
mod slots;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use handfast_core::{
    key_line::PlacedRun,
    plan::QueueTerms,
    share::Blocks,
    transaction::{Input, Known, Transaction},
};
use handfast_node_base::platform::partition_host::Partition;
use handfast_wire as wire;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, oneshot};

pub(crate) use self::{
    across::{FindLockHolder, FindSlotHolder, FirstInLine, NextPlace},
    slots::CountRunsAhead,
};
use self::{lines::LockNames, queued::QueuedRuns};
use super::Isolation;
use crate::model::{Begin, WantedLocks, view::rules::queued_run};

/// Most lines that wait at their locks. The others ask from time to time.
const WAITING_LINES_MAX: usize = 1_024;
/// The least time between two such questions, and what each line adds to it.
const ASK_EVERY: Duration = Duration::from_secs(1);
const PAUSE_EACH: Duration = Duration::from_millis(1);

pub(super) struct RunQueues {
    queued: Mutex<QueuedRuns>,
    /// Wakes the task that gives slots.
    has_work: Notify,
    /// A permit for each line that waits at a lock.
    lock_waits: Semaphore,
}

impl RunQueues {
    pub(super) fn new(is_share: bool) -> Self {
        Self {
            queued: Mutex::new(QueuedRuns::new(is_share)),
            has_work: Notify::new(),
            lock_waits: Semaphore::new(WAITING_LINES_MAX),
        }
    }

    /// Forgets the runs of blocks that have left.
    pub(super) fn dropped(&self, blocks: Blocks) {
        self.change(|queued| queued.retain(|gid| !blocks.holds(gid)));
    }

    /// Makes a change after which a run may be able to begin.
    fn change<T>(&self, change: impl FnOnce(&mut QueuedRuns) -> T) -> T {
        let mut queued = self.queued.lock();
        let changed = change(&mut queued);
        if queued.has_work() {
            self.has_work.notify_one();
        }
        changed
    }

    /// The time between two looks of a line that nothing wakes. It bounds the work of all lines.
    fn pause(&self) -> Duration {
        let queued = self.queued.lock();
        let lines = queued.by_locks.len() + queued.by_key.len();
        ASK_EVERY.max(PAUSE_EACH * u32::try_from(lines).unwrap_or(u32::MAX))
    }
}

/// A caller's wait for its run to leave the queue.
pub(crate) struct QueueWatch<'a> {
    queues: &'a RunQueues,
    gid: Arc<str>,
    left: oneshot::Receiver<()>,
}

impl QueueWatch<'_> {
    /// Also returns if the run has moved.
    pub(crate) async fn until_left(&mut self) {
        _ = (&mut self.left).await;
    }
}

impl Drop for QueueWatch<'_> {
    fn drop(&mut self) {
        self.left.close();
        let callers = &mut self.queues.queued.lock().callers;
        if let Some(senders) = callers.get_mut(&self.gid) {
            senders.retain(|sender| !sender.is_closed());
            if senders.is_empty() {
                callers.remove(&self.gid);
            }
        }
    }
}

impl Isolation {
    /// Whether runs may be queued. A node of 0.5.0 could not read them.
    pub(crate) fn may_queue_runs(&self) -> bool {
        !self.runs.has_older_nodes()
    }

    /// Whether a run is from before this start, so that a table may have its cancellation unread.
    fn awaits_outboxes(&self, run: &PlacedRun) -> bool {
        self.runs.may_have_unread_rows_since(run.place / 1_000)
    }

    /// Whether runs are queued here for the locks of this one.
    pub(crate) fn has_line_for(&self, begin: &Begin) -> bool {
        self.run_queues.queued.lock().by_locks.first(&sorted_locks(begin)).is_some()
    }

    /// Whether a saga with a `queue` has a `concurrency`.
    pub(crate) fn has_concurrency(&self, saga: &str) -> bool {
        self.run_queues.queued.lock().by_key.limit(saga).is_some()
    }

    pub(crate) fn set_concurrencies(&self, by_saga: &BTreeMap<String, Option<u32>>) {
        self.run_queues.change(|queued| queued.by_key.set_limits(by_saga));
    }

    /// Makes a new run wait after its record, and not before.
    pub(crate) async fn queue_run(&self, begin: &mut Begin, delay_ms: u64) {
        let locks = Vec::from_iter(sorted_locks(begin).iter().map(ToString::to_string));
        let Some(terms) = &mut begin.terms else { return };
        let since_ms = self.runs.now_ms();
        begin.locks = WantedLocks::default();
        terms.queue = Some(Box::new(QueueTerms {
            place: self.next_place().await + delay_ms * 1_000,
            since_ms,
            locks,
            deadline_after_ms: terms.deadline_ms.take().map(|at| at.saturating_sub(since_ms)),
            not_before_ms: (delay_ms > 0).then(|| since_ms + delay_ms),
        }));
    }

    /// To be called before the run is sent to its machine, because it may begin at once.
    pub(crate) fn watch_queue(&self, gid: &Arc<str>) -> QueueWatch<'_> {
        let (sender, left) = oneshot::channel();
        self.run_queues.queued.lock().callers.entry(Arc::clone(gid)).or_default().push(sender);
        QueueWatch { queues: &self.run_queues, gid: Arc::clone(gid), left }
    }

    /// Follows which runs are queued or have slots, and starts the tasks that let them begin.
    pub(crate) fn watch_queued_runs(self: &Arc<Self>, partition: &mut Partition<Transaction>) {
        self.role.tasks().spawn_unboxed(Box::pin(Arc::clone(self).give_slots()));
        let isolation = Arc::clone(self);
        partition.on_change(Arc::new(move |gid, saved, _, _| {
            let is_concerned = |it: &&Known| it.queue_terms().is_some() || it.queue_key().is_some();
            let Some(known) = saved.known.as_ref().filter(is_concerned) else { return };
            isolation.begin_if_it_has_locks(gid, known);
            let follow = |queued: &mut QueuedRuns| queued.follow(gid, known, &isolation.runs);
            if let Some(line) = isolation.run_queues.change(follow) {
                let task = Arc::clone(&isolation).serve_line(line);
                isolation.role.tasks().spawn_unboxed(Box::pin(task));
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
            !terms.locks.is_empty() && terms.locks.iter().all(|lock| held.contains(lock))
        })
    }

    /// The queued runs of this coordinator, by their sagas.
    pub(crate) async fn saga_queues(&self) -> Vec<wire::SagaQueue> {
        let mut queues = Vec::new();
        for (saga, runs) in &self.run_queues.queued.lock().by_saga {
            let mut queue = wire::SagaQueue::default();
            queue.saga.clone_from(saga);
            queue.count = runs.len() as u64;
            queue.oldest_gid = runs.first().map(|run| run.gid.to_string()).unwrap_or_default();
            queue.oldest.since_ms = self.runs.now_ms();
            queues.push(queue);
        }
        for queue in &mut queues {
            let known = self.runs.known(&queue.oldest_gid).await.ok().flatten();
            if let Some(terms) = known.as_ref().and_then(queued_run) {
                queue.oldest = terms;
                // A delay is no wait for a turn, and must not raise the alert on long queues.
                queue.oldest.since_ms =
                    queue.oldest.delayed_until_ms.unwrap_or(queue.oldest.since_ms);
            }
        }
        queues
    }
}

fn sorted_locks(begin: &Begin) -> LockNames {
    BTreeSet::from_iter(&begin.locks.names).into_iter().cloned().collect()
}
