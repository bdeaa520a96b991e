//! A *queued* run is recorded before it may begin, because it waits for its locks. The driver keeps
//! the order of such runs, takes the locks, and then sends [`Input::LeaveQueue`].
//!
//! What must hold:
//!
//! * `LeftQueue` is forced before the first call. So a run without it has called nothing: a restart
//!   assumes no call, and an abort undoes nothing.
//! * A queued run needs no locks, so those that a crash has left it are released.
//! * Its deadline begins when it leaves the queue. Signals are kept, and it can be aborted.
//!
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
