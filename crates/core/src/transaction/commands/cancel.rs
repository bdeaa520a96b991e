//! The command `cancel`, which drops a delayed delivery before it reaches its receiver.
//!
//! The delivery is recorded as `Skipped`. That record is forced before the answer, so a delivery
//! that is reported as cancelled is never made, even after a crash.

use alloc::string::String;

use crate::{
    id::RequestId,
    plan::Kind,
    transaction::{Answer, Fate, Index, Late, Progress, Receipt, Skip, transition::Transition},
};

impl Transition<'_> {
    /// Cancels a delivery of which no call can have arrived. Calls are not recorded. So once the
    /// record `Reached` says that the delivery is due, a restarted node must assume a call.
    pub(crate) fn cancel_command(&mut self, request: RequestId, branch: Index, reason: String) {
        let Some(known) = self.known else { return };
        let fate = &known.branches[usize::from(branch)].fate;
        let is_delayed = known.rules(branch).is_some_and(|rules| rules.time.is_some());
        // Its condition or its time cannot be evaluated.
        let is_stuck = matches!(fate, Fate::Stuck(_)) && known.is_not_yet_reached(branch);
        let progress = self.live.progress.get(usize::from(branch));
        let is_unsent = |progress: &Progress| progress.is_begun && !progress.may_be_done;
        let may_have_arrived = known.is_reached(branch) && !progress.is_some_and(is_unsent);
        let answer = match known.skipped(branch) {
            Some(Skip::Cancelled) => known.receipt(branch, Receipt::Repeated { differs: false }),
            _ if known.kind(branch) != Kind::Deliver || !(is_delayed || is_stuck) => {
                Answer::WrongState("only a delivery with `delay_ms` or `until` can be cancelled")
            }
            Some(Skip::If | Skip::Refused) => Answer::TooLate(Late::Skipped),
            None if known.is_aborted() && !known.is_on_abort(branch) => {
                Answer::TooLate(Late::Aborted)
            }
            None if known.decision.is_some() && !known.is_affected(branch) => {
                Answer::TooLate(Late::Skipped)
            }
            None if may_have_arrived => Answer::TooLate(Late::Left),
            None if matches!(fate, Fate::Resolved { .. }) => Answer::TooLate(Late::Over),
            // Its list is empty, or an operator has declared all its items.
            None if known.decision.is_some() && !known.concerns(branch) => {
                Answer::TooLate(Late::Over)
            }
            None if self.live.activity(branch).is_called() => Answer::CallUnderWay,
            None => {
                self.answer(request, known.receipt(branch, Receipt::Taken));
                return self.skip_branch(branch, Some(reason));
            }
        };
        self.answer(request, answer);
    }
}
