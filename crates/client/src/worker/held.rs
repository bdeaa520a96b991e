//! The calls that a worker has taken, until the node has settled their results.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    Cancellation,
    attempt::{Attempt, LeaseState},
    declaration::Declaration,
    failure::EXCEPTION_BYTES_MAX,
    protocol::{WorkerOrders, WorkerPoll, WorkerResult, WorkerStopReason},
};

/// The node's limit for the leases and the results of a request.
pub(super) const LEASES_MAX: usize = 4096;
const REPORT_BYTES_MAX: usize = 512 << 10;

pub(super) struct HeldCalls {
    /// How many functions may run at once.
    pub capacity: usize,
    /// Wakes the reporter when there is a result.
    pub changed: Notify,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    by_lease: HashMap<String, HeldCall>,
    /// The number of functions that have not returned.
    running: usize,
    /// For each step with a concurrency: that limit minus its running calls.
    free_by_step: BTreeMap<String, usize>,
    /// The results that wait for a request.
    results: Vec<WorkerResult>,
    /// When the last renewal that got a response was sent.
    renewed_at: Option<Instant>,
    lease_length: Duration,
}

#[derive(Default)]
struct HeldCall {
    /// `None` unless the function runs.
    attempt: Option<Arc<Attempt>>,
    /// The key in `free_by_step` of which it holds a place.
    limited_step: Option<String>,
    is_lost: bool,
}

impl HeldCalls {
    pub fn new(capacity: usize, sagas: &[Arc<Declaration>]) -> Self {
        let mut state = State::default();
        for saga in sagas {
            for (branch, functions) in saga.functions() {
                let step = format!("{}/{}", saga.label(), branch.name);
                state.free_by_step.extend(functions.concurrency.map(|limit| (step, limit)));
            }
        }
        Self { capacity, changed: Notify::new(), state: state.into() }
    }

    /// Whether the attempt may run. If it may, it needs an [`end`](Self::end).
    pub fn begin(&self, attempt: &Arc<Attempt>) -> bool {
        let (lease, limited_step) = (&attempt.call.lease, attempt.limited_step());
        let mut state = self.state.lock();
        if state.by_lease.contains_key(lease) {
            return false;
        }
        match limited_step.as_ref().and_then(|step| state.free_by_step.get_mut(step)) {
            Some(0) => {
                drop(state);
                self.decline(WorkerResult::not_started(lease));
                return false;
            }
            Some(free) => *free -= 1,
            None => {}
        }
        let held = HeldCall { attempt: Some(Arc::clone(attempt)), limited_step, is_lost: false };
        state.by_lease.insert(lease.clone(), held);
        state.running += 1;
        true
    }

    /// Reports a call whose function does not run, unless the call is held already.
    pub fn decline(&self, result: WorkerResult) {
        let mut state = self.state.lock();
        if !state.by_lease.contains_key(&result.lease) {
            state.by_lease.insert(result.lease.clone(), HeldCall::default());
            state.results.push(result);
            self.changed.notify_one();
        }
    }

    /// Frees the call's place. Its lease is renewed until the result is settled.
    pub fn end(&self, result: WorkerResult) {
        let mut state = self.state.lock();
        if let Some(call) = state.by_lease.get_mut(&result.lease) {
            call.attempt = None;
            let limited_step = call.limited_step.take();
            if let Some(free) = limited_step.and_then(|step| state.free_by_step.get_mut(&step)) {
                *free += 1;
            }
        }
        state.running -= 1;
        state.results.push(result);
        drop(state);
        self.changed.notify_one();
    }

    pub fn report_again(&self, results: Vec<WorkerResult>) {
        self.state.lock().results.extend(results);
        self.changed.notify_one();
    }

    pub fn settle(&self, results: &[WorkerResult]) {
        let mut state = self.state.lock();
        for result in results {
            state.by_lease.remove(&result.lease);
        }
    }

    /// The number of functions that have not returned.
    pub fn running(&self) -> usize {
        self.state.lock().running
    }

    /// The number of calls that run, or whose results are not settled.
    pub fn unsettled(&self) -> usize {
        self.state.lock().by_lease.len()
    }

    /// The number of functions that still run after their timeout.
    pub fn overdue(&self) -> usize {
        self.state.lock().attempts().filter(|attempt| attempt.time_left().is_zero()).count()
    }

    pub fn cancel_all(&self) {
        let state = self.state.lock();
        state.attempts().for_each(|attempt| attempt.cancel.request(Cancellation::WorkerStopped));
    }

    /// A request with the leases that are not lost, and the numbers of calls that may be taken.
    pub fn next_poll(&self) -> WorkerPoll {
        let state = self.state.lock();
        let kept = state.by_lease.iter().filter(|(_, call)| !call.is_lost);
        let free_places = self.capacity.saturating_sub(state.running);
        WorkerPoll {
            running: kept.map(|(lease, _)| lease.clone()).collect(),
            take: free_places.min(LEASES_MAX.saturating_sub(state.by_lease.len())),
            take_by_step: state.free_by_step.clone(),
            ..WorkerPoll::default()
        }
    }

    /// Takes as many results as fit into one request, and at least one if there is any.
    pub fn next_report(&self) -> Vec<WorkerResult> {
        let mut state = self.state.lock();
        let mut bytes = 0;
        let fitting = state.results.iter().take_while(|result| {
            bytes += escaped_bytes_max(result);
            bytes <= REPORT_BYTES_MAX
        });
        let count = fitting.count().max(1).min(state.results.len());
        state.results.drain(..count).collect()
    }

    /// Cancels the functions that the node wants to stop.
    pub fn obey_stops(&self, orders: &WorkerOrders) {
        let mut state = self.state.lock();
        for stop in &orders.stop {
            let Some(call) = state.by_lease.get_mut(&stop.lease) else { continue };
            let is_newly_lost = stop.reason == WorkerStopReason::Lost && !call.is_lost;
            call.is_lost |= is_newly_lost;
            let Some(attempt) = &call.attempt else { continue };
            if is_newly_lost {
                let (gid, step) = (&attempt.call.gid, &attempt.call.step);
                tracing::warn!(gid, step, "a function has lost its lease, and may run again");
            }
            attempt.cancel.request(match stop.reason {
                WorkerStopReason::Lost => Cancellation::LeaseLost,
                WorkerStopReason::Timeout => Cancellation::TimedOut,
                WorkerStopReason::Aborted => Cancellation::RunAborted,
            });
        }
    }

    /// Call [`obey_stops`](Self::obey_stops) first: a function that ends now must not see the
    /// renewal without the loss of its lease.
    pub fn note_renewal(&self, sent_at: Instant, orders: &WorkerOrders) {
        let mut state = self.state.lock();
        state.renewed_at = Some(sent_at);
        state.lease_length = Duration::from_millis(orders.lease_ms);
    }

    pub fn lease_length(&self) -> Duration {
        self.state.lock().lease_length
    }

    /// The time since the last renewal was sent; zero before the first.
    pub fn silence(&self) -> Duration {
        self.state.lock().renewed_at.map_or(Duration::ZERO, |at| at.elapsed())
    }

    /// Whether the leases may have ended since their last renewal.
    pub fn is_silent(&self) -> bool {
        self.state.lock().is_silent()
    }

    pub fn lease_state(&self, lease: &str) -> LeaseState {
        let state = self.state.lock();
        match state.by_lease.get(lease).is_none_or(|call| call.is_lost) {
            true => LeaseState::Lost,
            false if state.is_silent() => LeaseState::Silent,
            false => LeaseState::Renewed,
        }
    }
}

impl State {
    fn attempts(&self) -> impl Iterator<Item = &Arc<Attempt>> {
        self.by_lease.values().filter_map(|call| call.attempt.as_ref())
    }

    fn is_silent(&self) -> bool {
        self.renewed_at.is_none_or(|at| at.elapsed() >= self.lease_length)
    }
}

/// The most that a result can take in a request.
fn escaped_bytes_max(result: &WorkerResult) -> usize {
    let body = result.body.as_ref().map_or(0, |json| 2 * json.len());
    let exception = result.exception.as_ref().map_or(0, |_| 6 * EXCEPTION_BYTES_MAX);
    result.lease.len() + body + exception + 100
}
