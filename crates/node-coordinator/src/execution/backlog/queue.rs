//! The backlog of one target, which is one step of a saga or one function of a worker. A call needs
//! one of the queue's permits to wait in memory, and returns it when the target takes the call;
//! without a permit it sleeps, and only its id is kept. So sleeping calls wake at the target's
//! pace. While the target fails, only a few probes are woken, as with a circuit breaker. `backlog`
//! owns these queues, and runs the task that wakes the calls.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    id::RunId,
    transaction::Index,
    vote::{Reply, RetryAfter},
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use crate::model::KeyHash;

/// So many runs must fail at least before a target counts as failing: a few may be bad messages.
const FAILED_RUNS_MIN: usize = 4;
/// A failing target gets so many calls in each interval.
const PROBES: usize = 4;
const PROBE_EVERY: Duration = Duration::from_millis(500);
/// After so long without a call, earlier failures say nothing about the target.
const FAILING_FOR: Duration = Duration::from_secs(60);
/// A woken call that has not come by then loses its permit. Its records may be damaged.
const CLAIM_WITHIN: Duration = Duration::from_secs(5);

/// A call of a queue. Those of one key are adjacent, the oldest run first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallId {
    pub(super) key: KeyHash,
    pub(super) run: RunId,
    pub(super) branch: Index,
}

pub(crate) struct TargetQueue {
    /// The number of permits, and of the failed runs that make the target count as failing.
    window: usize,
    permits: Arc<Semaphore>,
    recovered: Notify,
    state: Mutex<SleepersAndProbes>,
}

#[derive(Default)]
struct SleepersAndProbes {
    sleepers: BTreeSet<CallId>,
    /// The calls that their machines are about to ask for again, and since when.
    woken: BTreeMap<CallId, (OwnedSemaphorePermit, Instant)>,
    /// Whether a task wakes the sleepers.
    has_task: bool,
    /// The runs that have failed since the last success, up to the number at which the target
    /// counts as failing.
    failed_runs: BTreeSet<RunId>,
    failing_until: Option<Instant>,
    /// How many more error responses do not count, because a probe has shown that the target is up.
    excused_errors: usize,
    /// The call of the newest run that has come. It is the least likely to have failed before.
    newest: Option<CallId>,
    probe_number: usize,
    probe_cursor: Option<CallId>,
    /// The key of the call that was woken last.
    last_key: KeyHash,
}

impl SleepersAndProbes {
    fn is_failing(&self) -> bool {
        self.failing_until.is_some_and(|until| Instant::now() < until)
    }

    fn has_backlog(&self) -> bool {
        !self.sleepers.is_empty() || self.is_failing()
    }

    /// The oldest call of the key whose turn it is.
    fn take_next(&mut self) -> Option<CallId> {
        let run = RunId { epoch: u32::MAX, number: u64::MAX };
        let end_of_last_key = CallId { key: self.last_key, run, branch: Index::MAX };
        let next = *self.sleepers.range(end_of_last_key..).next().or(self.sleepers.first())?;
        self.last_key = next.key;
        self.sleepers.take(&next)
    }

    /// The oldest call goes on with its retries, so that it gets stuck and alerts an operator. The
    /// other probes vary, so that bad messages do not stand for their target.
    fn take_probe(&mut self) -> Option<CallId> {
        self.probe_number = (self.probe_number + 1) % PROBES;
        match self.probe_number {
            0 => self.sleepers.pop_first(),
            1 => {
                let newest = self.newest.take().and_then(|call| self.sleepers.take(&call));
                newest.or_else(|| self.sleepers.pop_last())
            }
            _ => {
                let from = self.probe_cursor.map_or(Bound::Unbounded, Bound::Excluded);
                let next = self.sleepers.range((from, Bound::Unbounded)).next();
                let next = *next.or(self.sleepers.first())?;
                self.probe_cursor = Some(next);
                self.sleepers.take(&next)
            }
        }
    }
}

impl TargetQueue {
    pub(super) fn new(window: usize) -> Self {
        let permits = Arc::new(Semaphore::new(window));
        Self { window, permits, recovered: Notify::new(), state: Mutex::default() }
    }

    /// The permit of a call; `None` if it must sleep.
    pub(super) fn admit(&self, call: CallId) -> Option<OwnedSemaphorePermit> {
        let mut state = self.state.lock();
        if let Some((permit, _)) = state.woken.remove(&call) {
            return Some(permit);
        }
        // An operator may have woken it. Its machine would ignore a retry until it is queued again.
        state.sleepers.remove(&call);
        if state.has_backlog() { None } else { self.free_permit() }
    }

    fn free_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).try_acquire_owned().ok()
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.state.lock().has_backlog()
    }

    /// Every request holds its queue, and so does the task that wakes sleepers.
    pub(super) fn is_in_use(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 1 || self.has_backlog()
    }

    /// Returns whether the caller must start the task that calls [`Self::next_to_wake`].
    pub(super) fn add_sleeper(&self, call: CallId) -> bool {
        let mut state = self.state.lock();
        if state.woken.contains_key(&call) {
            return false;
        }
        state.sleepers.insert(call);
        if state.newest.is_none_or(|newest| newest.run < call.run) {
            state.newest = Some(call);
        }
        !std::mem::replace(&mut state.has_task, true)
    }

    pub(super) fn remove(&self, call: CallId) {
        let mut state = self.state.lock();
        state.sleepers.remove(&call);
        state.woken.remove(&call);
    }

    /// The calls that sleep, or are about to wake.
    pub(super) fn calls(&self) -> Vec<CallId> {
        let state = self.state.lock();
        state.sleepers.iter().chain(state.woken.keys()).copied().collect()
    }

    pub(super) fn call_count(&self) -> usize {
        let state = self.state.lock();
        state.sleepers.len() + state.woken.len()
    }

    /// A refusal is no failure of the target: it has answered, and may take the next call.
    pub(crate) fn note_reply(&self, run: RunId, reply: &Reply) {
        let has_failed = matches!(
            reply,
            Reply::Unsent(_)
                | Reply::Unknown(_)
                | Reply::RetryAfter(RetryAfter { is_worked_on: false, .. })
        );
        if !has_failed {
            return self.note_success();
        }
        let mut state = self.state.lock();
        if matches!(reply, Reply::Unknown(_)) && state.excused_errors > 0 {
            state.excused_errors -= 1;
            return;
        }
        let enough = self.window.max(FAILED_RUNS_MIN);
        if state.failed_runs.len() < enough {
            state.failed_runs.insert(run);
        }
        if state.failed_runs.len() == enough {
            state.failing_until = Some(Instant::now() + FAILING_FOR);
        }
    }

    /// After a probe's success, every sleeper gets its call before errors can stop the queue again.
    /// Otherwise the calls that fail for reasons of their own would keep the others waiting.
    pub(crate) fn note_success(&self) {
        let mut state = self.state.lock();
        state.failed_runs.clear();
        state.excused_errors = state.excused_errors.min(state.sleepers.len() + self.window);
        if state.failing_until.take().is_some() {
            state.excused_errors = state.sleepers.len();
            self.recovered.notify_waiters();
        }
    }

    pub(super) fn release_unclaimed_permits(&self) {
        let now = Instant::now();
        self.state.lock().woken.retain(|_, (_, since)| now < *since + CLAIM_WITHIN);
    }

    /// Waits for permits, and gives them to sleepers. `None` if no sleeper is left.
    pub(super) async fn next_to_wake(&self) -> Option<Vec<CallId>> {
        let acquired = timeout(CLAIM_WITHIN, Arc::clone(&self.permits).acquire_owned()).await;
        let first = acquired.ok().and_then(Result::ok);
        if first.is_none() {
            self.release_unclaimed_permits();
        }
        let mut state = self.state.lock();
        if state.sleepers.is_empty() {
            state.has_task = false;
            return None;
        }
        let is_failing = state.is_failing();
        let permits = first.into_iter().chain(std::iter::from_fn(|| self.free_permit()));
        let now = Instant::now();
        let mut calls = Vec::new();
        for permit in permits.take(if is_failing { PROBES } else { self.window }) {
            let next = if is_failing { state.take_probe() } else { state.take_next() };
            let Some(call) = next else { break };
            state.woken.insert(call, (permit, now));
            calls.push(call);
        }
        Some(calls)
    }

    /// Waits until the next probes are due, or one has succeeded.
    pub(super) async fn pause_if_failing(&self) {
        let recovered = self.recovered.notified();
        let is_failing = self.state.lock().is_failing();
        if is_failing {
            let _ = timeout(PROBE_EVERY, recovered).await;
        }
    }
}
