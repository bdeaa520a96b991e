//! The command `extend`, by which an operator moves the deadline of an undecided run.
//!
//! `Extended` is forced, and gives the deadline's timer a new number. So the timer for the old time
//! is ignored, even if it has fired before the command was answered.

use alloc::{string::String, sync::Arc};

use crate::{
    id::{RequestId, RunId},
    transaction::{Answer, Known, Record, Timer, transition::Transition},
};

impl Known {
    /// How far operators have moved its deadline in all, in ms.
    pub fn extended_ms(&self) -> u64 {
        self.failures_and_restart.as_ref().map_or(0, |repairs| repairs.extended_ms)
    }

    /// A queued run's deadline has not begun, so it gets more time from its leaving the queue.
    pub(crate) fn apply_extension(&mut self, by_ms: u64) {
        let repairs = self.failures_and_restart_mut();
        repairs.extensions = repairs.extensions.saturating_add(1);
        repairs.extended_ms = repairs.extended_ms.saturating_add(by_ms);
        let Some(plan) = &mut self.plan else { return };
        let terms = &mut Arc::make_mut(plan).terms;
        let after_queue = terms.queue.as_mut().and_then(|queue| queue.deadline_after_ms.as_mut());
        if let Some(ms) = terms.deadline_ms.as_mut().or(after_queue) {
            *ms = ms.saturating_add(by_ms);
        }
    }

    /// Why the deadline cannot be moved, if it cannot.
    fn obstacle_to_extension(&self) -> Option<&'static str> {
        let Some(plan) = self.plan.as_ref().filter(|_| self.decision.is_none()) else {
            return Some(self.state());
        };
        let after_queue = self.queue_terms().and_then(|queue| queue.deadline_after_ms);
        if plan.terms.open || plan.terms.hold {
            // The databases of its sessions end them at the old time.
            Some("its caller decides it, and knows only the deadline that it has asked for")
        } else if self.deadline_ms().or(after_queue).is_none() || self.is_past_no_return() {
            Some("no deadline can abort it")
        } else {
            None
        }
    }
}

impl Transition<'_> {
    /// The only timer that may end the run at its deadline.
    pub(crate) fn deadline_timer(&self, run: RunId) -> Timer {
        let repairs = self.known.and_then(|known| known.failures_and_restart.as_ref());
        match repairs.map_or(0, |repairs| repairs.extensions) {
            0 => Timer::Deadline(run),
            number => Timer::ExtendedDeadline(run, number),
        }
    }

    pub(crate) fn extend_command(&mut self, request: RequestId, by_ms: u64, reason: String) {
        let obstacle = match (self.known, &self.live.voting) {
            (Some(known), _) => known.obstacle_to_extension(),
            (None, Some(_)) => Some("preparing"),
            (None, None) => return self.answer(request, Answer::NoSuchTransaction),
        };
        if let Some(why) = obstacle {
            return self.answer(request, Answer::WrongState(why));
        }
        self.answer(request, Answer::Taken);
        self.force_then(Record::Extended { by_ms, reason }, |transition| {
            if let Some((voting, known)) = transition.live.voting.as_mut().zip(transition.known) {
                voting.plan.clone_from(&known.plan);
            }
            if !transition.is_queued() {
                transition.arm_deadline();
                // A branch whose check came after the old deadline has waited for the abort.
                transition.start_ready_branches();
            }
        });
    }
}
