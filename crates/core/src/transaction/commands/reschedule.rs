//! The command `reschedule`, by which an operator moves the time until which a branch waits.
//!
//! The wait may be for a signal, a time or a reply. `Rescheduled` is forced, and gives the wait a
//! new number, so that the timer for the old time is ignored.

use alloc::string::String;

use crate::{
    id::RequestId,
    transaction::{Answer, Index, Record, transition::Transition},
};

impl Transition<'_> {
    /// A time that is not after `now_ms` ends the wait at once, as its timer would.
    pub(crate) fn reschedule_command(
        &mut self,
        request: RequestId,
        branch: Index,
        until_ms: u64,
        now_ms: u64,
        reason: String,
    ) {
        self.apply_timeouts_then(branch, now_ms, |transition, known| {
            if known.wait_period(branch).is_none() {
                let why = "the branch waits for no signal, time or reply now";
                return transition.answer(request, Answer::WrongState(why));
            }
            transition.answer(request, Answer::Taken);
            transition.force_then(Record::Rescheduled { branch, until_ms, reason }, |transition| {
                match transition.known.and_then(|known| known.history(branch)) {
                    Some(history) if until_ms <= now_ms => {
                        transition.on_wait_timer(known.run, branch, history.round)
                    }
                    _ => transition.arm_wait_timer(branch),
                }
            });
        });
    }
}
