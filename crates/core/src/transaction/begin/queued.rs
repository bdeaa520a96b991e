//! A *queued* run is recorded before it may begin, because it waits for the end of its delay, a
//! slot of its key, and its locks. The driver keeps the order of such runs. It sends
//! [`Input::HasSlot`] when only the locks may be missing, and [`Input::LeaveQueue`] with those.
//!
//! What must hold:
//!
//! * `LeftQueue` is forced before the first call. So a run without it has called nothing: a restart
//!   assumes no call, and an abort undoes nothing.
//! * A queued run needs no locks, so those that a crash has left it are released.
//! * Its deadline begins when it leaves the queue. Signals are kept, and it can be aborted.
//!
//! [`Input::HasSlot`]: crate::transaction::Input::HasSlot
//! [`Input::LeaveQueue`]: crate::transaction::Input::LeaveQueue

use alloc::sync::Arc;

use crate::{
    id::RunId,
    plan::QueueTerms,
    transaction::{Known, Record, transition::Transition},
};

impl Known {
    /// The state of a queued run in the log's index.
    pub const QUEUED: &str = "queued-waiting";
    /// The word in the summary of an open run that has a [key](Self::queue_key).
    pub const KEYED: &str = "!keyed";

    /// Its key, if its saga has a `queue`.
    pub fn queue_key(&self) -> Option<&str> {
        self.plan.as_ref()?.terms.queue_key.as_deref()
    }

    /// The terms of its queue, if it has ever been queued.
    pub fn queue_terms(&self) -> Option<&QueueTerms> {
        self.plan.as_ref()?.terms.queue.as_deref()
    }

    /// Whether it waits in its queue now.
    pub fn is_queued(&self) -> bool {
        self.has_never_left_queue() && self.decision.is_none()
    }

    /// Whether it is queued, or was aborted while it was.
    pub fn has_never_left_queue(&self) -> bool {
        self.queue_terms().is_some() && !self.has_left_queue
    }

    pub(crate) fn apply_left_queue(&mut self, at_ms: u64) {
        self.has_left_queue = true;
        let after_ms = self.queue_terms().and_then(|queue| queue.deadline_after_ms);
        if let Some((plan, after_ms)) = self.plan.as_mut().zip(after_ms) {
            Arc::make_mut(plan).terms.deadline_ms = Some(at_ms.saturating_add(after_ms));
        }
    }
}

impl Transition<'_> {
    pub(crate) fn is_queued(&self) -> bool {
        self.known.is_some_and(Known::is_queued)
    }

    /// The run begins, unless it needs locks.
    pub(crate) fn on_has_slot(&mut self, now_ms: u64) {
        let needs_no_locks =
            |known: &&Known| known.queue_terms().is_some_and(|it| it.locks.is_empty());
        if let Some(known) = self.known.filter(needs_no_locks) {
            self.on_leave_queue(known.run, now_ms);
        }
    }

    /// The run has its locks, and begins.
    pub(crate) fn on_leave_queue(&mut self, run: RunId, now_ms: u64) {
        if !self.known.is_some_and(|known| known.run == run && known.is_queued()) {
            return;
        }
        self.force_then(Record::LeftQueue { at_ms: now_ms }, |transition| {
            if let Some((voting, known)) = transition.live.voting.as_mut().zip(transition.known) {
                voting.plan.clone_from(&known.plan);
            }
            transition.arm_deadline();
            transition.advance();
        });
    }
}
