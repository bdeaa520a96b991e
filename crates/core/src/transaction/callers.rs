//! Decides when the callers that wait for a transaction are answered.
//!
//! A caller waits in `Live::waiters` for the outcome, or in `Live::adders` for the output of a step
//! that it has added. Nobody is kept waiting for an operator, a signal or a distant time: the
//! caller is told of that state instead. Nothing is recorded about callers; after a crash they
//! repeat their requests.

use alloc::vec::Vec;

use crate::{
    id::RequestId,
    transaction::{
        AckWhen, Activity, Answer, Decision, Index, Known, Live, Progress, Wait, WaitsFor,
        transition::Transition,
    },
    vote::JsonText,
};

/// Most callers that may wait for one transaction.
pub const WAITERS_MAX: usize = 256;

/// Callers are not kept waiting for a time that is longer than this, in ms.
pub const WAITS_BRIEFLY_MS: u64 = 5_000;

impl Transition<'_> {
    /// Answers the caller if the transaction has come as far as `ack` demands, or is stuck.
    /// Otherwise the caller waits.
    pub(crate) fn answer_or_wait(&mut self, request: RequestId, ack: AckWhen) {
        let answer = match self.known {
            Some(known) if known.is_mixed() => Some(Answer::Mixed),
            Some(Known { decision: Some(Decision::Abort(reason)), .. }) => {
                Some(Answer::Aborted(reason.clone()))
            }
            Some(known @ Known { decision: Some(Decision::Commit), finished, .. }) => {
                let is_early = match ack {
                    AckWhen::Decided => true,
                    AckWhen::PreparedApplied => self.have_prepared_applied(known),
                    AckWhen::Applied => false,
                };
                (*finished || is_early).then_some(Answer::Committed)
            }
            Some(known) if known.is_queued() => Some(Answer::Waiting),
            Some(Known { decision: None, .. }) | None => None,
        };
        let is_stuck = || self.known.is_some_and(Known::has_stuck_branch);
        match answer {
            Some(answer) => self.answer(request, answer),
            None if is_stuck() => self.answer(request, Answer::Stuck),
            None if self.live.waiters.len() >= WAITERS_MAX => self.answer(request, Answer::Busy),
            None => self.live.waiters.push((request, ack)),
        }
    }

    /// The caller of a run that was queued waits for its outcome.
    pub(crate) fn on_await(&mut self, request: RequestId, ack: AckWhen) {
        match self.known {
            Some(_) => self.answer_or_wait(request, ack),
            None => self.answer(request, Answer::Busy),
        }
    }

    /// Gives a step's output to the callers that added the step.
    pub(crate) fn answer_adders(&mut self, branch: Index, output: &JsonText) {
        let adders = core::mem::take(&mut self.live.adders);
        let (of_this_step, others): (Vec<_>, Vec<_>) =
            adders.into_iter().partition(|(_, added)| *added == branch);
        self.live.adders = others;
        for (request, _) in of_this_step {
            self.answer(request, Answer::Done(output.clone()));
        }
    }

    /// Tells all waiting callers that the run is stuck, because an operator may take any time.
    pub(crate) fn answer_callers_stuck(&mut self) {
        let waiters =
            core::mem::take(&mut self.live.waiters).into_iter().map(|(request, _)| request);
        let adders = core::mem::take(&mut self.live.adders).into_iter().map(|(request, _)| request);
        for request in waiters.chain(adders) {
            self.answer(request, Answer::Stuck);
        }
    }

    /// Answers the callers of a run that waits only for signals and distant times. `known` is the
    /// saved state after this step's records.
    pub(crate) fn answer_callers_of_long_wait(&mut self, known: &Known) {
        if !waits_for_long(known, self.live) {
            return;
        }
        let answer = match known.decision {
            Some(Decision::Commit) => Answer::Committed,
            Some(Decision::Abort(_)) => return,
            None => Answer::Waiting,
        };
        let waiters =
            core::mem::take(&mut self.live.waiters).into_iter().map(|(request, _)| request);
        let adders = core::mem::take(&mut self.live.adders).into_iter().map(|(request, _)| request);
        for request in waiters.chain(adders) {
            self.answer(request, answer.clone());
        }
    }
}

/// Whether a run waits for nothing but signals and far times. Branches may be prepared meanwhile.
fn waits_for_long(known: &Known, live: &Live) -> bool {
    let is_long = |(_, wait): (Index, Wait<'_>)| match (wait.what, wait.until_ms) {
        (WaitsFor::Time, Some(until)) => until.saturating_sub(wait.since_ms) > WAITS_BRIEFLY_MS,
        (what, _) => what == WaitsFor::Signal,
    };
    let is_idle = |entry: &Progress| {
        !entry.is_checked && matches!(entry.activity, Activity::Idle | Activity::Finished)
    };
    let prepares = live
        .voting
        .iter()
        .any(|voting| voting.unanswered_branches(&live.progress).next().is_some());
    known.waiting().next().is_some()
        && known.waiting().all(is_long)
        && live.progress.iter().all(is_idle)
        && !prepares
}
