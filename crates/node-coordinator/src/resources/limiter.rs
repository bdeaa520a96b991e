//! Keeps the calls of one step within its `limit`, at this node.
//!
//! Calls wait in one line. The first takes a *slot*, which counts against `concurrency` until the
//! call has ended, and the rate's *turn*, which it keeps until it really leaves. Calls that wait
//! for a worker or a connection after this point therefore cannot leave in a burst.
//!
//! A share of a spread cluster has only the slots that it has borrowed from the owner, and uses
//! each of them once, so that the other shares get theirs too.

use std::{sync::Arc, time::Duration};

use handfast_node_base::platform::cluster::node_calls::Members;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Notify, OwnedMutexGuard},
    time::{Instant, timeout_at},
};

use super::{
    count_shares,
    pace::{CATCH_UP, MARGIN},
};
use crate::model::call_rules::CallLimit;

pub(crate) struct Limiter {
    line: Arc<tokio::sync::Mutex<()>>,
    /// Wakes the first call of the line.
    changed: Notify,
    state: Mutex<LimiterState>,
    /// `None` unless this node is a share.
    borrower: Option<Borrower>,
}

/// What the limiters of a share have in common.
#[derive(Clone)]
pub(crate) struct Borrower {
    pub(crate) members: Members,
    /// Tells the task that borrows slots that a call has come or ended.
    pub(crate) has_news: Arc<Notify>,
}

#[derive(Default)]
struct LimiterState {
    limit: CallLimit,
    running: u32,
    waiting: u32,
    /// The borrowed slots that no call has used yet.
    borrowed: u32,
    /// When the last call has left, by the rate's own count.
    last_left_at: Option<Instant>,
}

/// How many slots of a step a share has, and how many more it could use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct SlotUse {
    pub(crate) held: u32,
    pub(crate) wanted: u32,
}

/// A call's permission to leave.
#[derive(Default)]
pub(crate) struct LimitPermit {
    pub(crate) slot: Option<Slot>,
    pub(crate) turn: Option<RateTurn>,
}

/// Counts a call as running, until it is dropped.
pub(crate) struct Slot(Arc<Limiter>);

/// Keeps the next call of the line waiting. If it is dropped unused, that call takes its time.
pub(crate) struct RateTurn {
    limiter: Arc<Limiter>,
    due_at: Instant,
    _line: OwnedMutexGuard<()>,
}

/// Counts a call as waiting, until it is dropped.
struct WaitingCall<'a>(&'a Limiter);

impl Limiter {
    pub(crate) fn new(borrower: Option<Borrower>) -> Self {
        Self { line: Arc::default(), changed: Notify::new(), state: Mutex::default(), borrower }
    }

    pub(crate) fn limit(&self) -> CallLimit {
        self.state.lock().limit
    }

    /// The calls that run go on, and count against the new limit.
    pub(crate) fn set_limit(&self, limit: CallLimit) {
        self.update(|state| state.limit = limit);
    }

    /// Waits until a call may leave.
    pub(crate) async fn wait(self: &Arc<Self>) -> LimitPermit {
        self.update(|state| state.waiting += 1);
        let _waiting = WaitingCall(self);
        let line = Arc::clone(&self.line).lock_owned().await;
        loop {
            let changed = self.changed.notified();
            match self.due_at() {
                Some(due_at) if Instant::now() < due_at => _ = timeout_at(due_at, changed).await,
                due_at if self.take_slot() => {
                    let limiter = Arc::clone(self);
                    let turn = due_at.map(|due_at| RateTurn { limiter, due_at, _line: line });
                    return LimitPermit { slot: Some(Slot(Arc::clone(self))), turn };
                }
                _ => changed.await,
            }
        }
    }

    /// Counts a call that may be running already, even beyond the limit.
    pub(crate) fn count_as_running(self: &Arc<Self>) -> Slot {
        self.update(|state| state.running += 1);
        Slot(Arc::clone(self))
    }

    /// Gives up the borrowed slots for which no call waits, and returns what the owner must know.
    /// `None` if the step's concurrency is not limited.
    pub(crate) fn slot_use(&self) -> Option<SlotUse> {
        let mut state = self.state.lock();
        state.limit.concurrency?;
        state.borrowed = state.borrowed.min(state.waiting);
        Some(SlotUse {
            held: state.running + state.borrowed,
            wanted: state.waiting - state.borrowed,
        })
    }

    pub(crate) fn drop_borrowed(&self) {
        self.update(|state| state.borrowed = 0);
    }

    pub(crate) fn add_borrowed(&self, slots: u32) {
        self.state.lock().borrowed += slots;
        self.changed.notify_waiters();
    }

    /// The earliest time for the next call; `None` if the step has no rate.
    fn due_at(&self) -> Option<Instant> {
        let state = self.state.lock();
        let interval = state.limit.interval?;
        let shares = self.borrower.as_ref().map_or(1, |it| count_shares(&it.members));
        let own_interval: Duration = interval.mul_f64(shares as f64 / MARGIN);
        Some(state.last_left_at.map_or_else(Instant::now, |at| at + own_interval))
    }

    fn take_slot(&self) -> bool {
        let mut state = self.state.lock();
        match state.limit.concurrency {
            None => {}
            Some(_) if self.borrower.is_some() && state.borrowed > 0 => state.borrowed -= 1,
            Some(most) if self.borrower.is_none() && state.running < most => {}
            Some(_) => return false,
        }
        state.running += 1;
        true
    }

    fn update(&self, change: impl FnOnce(&mut LimiterState)) {
        change(&mut self.state.lock());
        self.changed.notify_waiters();
        if let Some(borrower) = &self.borrower {
            borrower.has_news.notify_one();
        }
    }
}

impl RateTurn {
    /// Notes that the call leaves now.
    pub(crate) fn use_up(self) {
        let now = Instant::now();
        let left_at = now.checked_sub(CATCH_UP).unwrap_or(now).max(self.due_at);
        self.limiter.state.lock().last_left_at = Some(left_at);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let Self(limiter) = self;
        limiter.update(|state| state.running -= 1);
    }
}

impl Drop for WaitingCall<'_> {
    fn drop(&mut self) {
        let Self(limiter) = self;
        limiter.update(|state| state.waiting -= 1);
    }
}
