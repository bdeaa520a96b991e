//! Calls that the driver cannot make now, and runs that may leave memory meanwhile.
//!
//! A queued call was not made. So it costs no try and no time, it changes nothing that is known
//! about earlier calls, and nothing is recorded. It has no timer: the driver fires
//! [`Timer::Retry`](crate::transaction::Timer::Retry) when the call can be made.

use alloc::string::String;

use crate::{
    id::RunId,
    plan::Kind,
    transaction::{
        Activity, Decision, Fate, Index, Known, Live, Progress, Voted, indices,
        transition::Transition,
    },
    vote::Reply,
};

/// Why a call is queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QueuedFor {
    /// Its service, broker or worker takes no more calls now.
    Target,
    /// An earlier delivery with the same order key has not arrived.
    Order,
}

impl Live {
    /// Why the next call of a branch is queued, if it is.
    pub fn queued(&self, branch: Index) -> Option<QueuedFor> {
        let progress = self.progress.get(usize::from(branch))?;
        progress.queued.filter(|_| progress.activity == Activity::Waiting)
    }
}

impl Known {
    /// Whether the run can wait for hours without blocking others: no caller is about to decide
    /// it, and no branch may hold prepared rows or a reservation.
    pub fn may_sleep(&self, live: &Live) -> bool {
        let awaits_caller = match &live.voting {
            Some(voting) => voting.open || voting.is_held(),
            None => self.takes_branches(),
        };
        self.plan.is_some()
            && !self.finished
            && !awaits_caller
            && !self.is_mixed()
            && !self.may_hold_rows(live)
    }

    /// Whether a branch may hold prepared rows or a reservation.
    pub(crate) fn may_hold_rows(&self, live: &Live) -> bool {
        indices(self).any(|at| self.kind(at) == Kind::Prepare && self.may_be_prepared(live, at))
    }

    fn may_be_prepared(&self, live: &Live, branch: Index) -> bool {
        if self.decision.is_some() {
            return self.is_pending(branch);
        }
        let progress = live.progress.get(usize::from(branch));
        self.is_session(branch)
            || progress.is_some_and(|it| it.is_begun || it.may_be_done)
                && !self.is_not_yet_reached(branch)
    }

    /// Whether the run still needs the distributed locks that it has taken.
    pub fn needs_locks(&self) -> bool {
        let releases_now = self.plan.as_ref().is_some_and(|plan| plan.terms.releases_locks_early)
            && self.decision == Some(Decision::Commit)
            && !self.is_mixed()
            && indices(self).all(|at| self.kind(at) == Kind::Deliver || !self.is_pending(at));
        !self.finished && !releases_now && !self.has_never_left_queue()
    }
}

impl Transition<'_> {
    /// The driver has queued the call of a branch instead of making it, and will fire the retry
    /// timer when the call can be made.
    pub(crate) fn on_call_queued(&mut self, run: RunId, branch: Index, reason: QueuedFor) {
        let Some(known) = self.known.filter(|known| known.run == run && !known.finished) else {
            return;
        };
        let activity = self.live.activity(branch);
        if !activity.is_called() || !known.is_called(branch) || known.items(branch).is_some() {
            return;
        }
        if activity == Activity::Doing && known.decision.is_some() {
            return self.on_do_response(run, branch, Reply::Unsent(String::new()), 0);
        }
        let progress = self.progress_mut(known, branch);
        if activity == Activity::Applying && !known.is_pending(branch) {
            // An operator has resolved the branch meanwhile.
            progress.activity = Activity::Idle;
            return;
        }
        progress.activity = Activity::Waiting;
        progress.queued = Some(reason);
        if !known.is_aborted() {
            self.forget_recorded_progress(known);
        }
    }

    /// Drops the progress of branches whose results are recorded, so that the run is small when
    /// it is evicted.
    pub(crate) fn forget_recorded_progress(&mut self, known: &Known) {
        for ((at, branch), progress) in (0..).zip(&known.branches).zip(&mut self.live.progress) {
            let is_done = known.kind(at) == Kind::Step && branch.vote == Voted::Yes;
            if is_done || branch.fate == Fate::Applied {
                *progress = Progress::default();
            }
        }
    }
}
