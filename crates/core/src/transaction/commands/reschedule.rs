//! The operator's command that moves the time until which a branch waits.

use alloc::string::String;

use crate::{
    id::RequestId,
    transaction::{Answer, Index, Record, transition::Step},
};

impl Step<'_> {
    /// A time that is not after `now_ms` ends the wait at once, as its timer would.
    pub(crate) fn reschedule(
        &mut self,
        request: RequestId,
        branch: Index,
        (until_ms, now_ms): (u64, u64),
        reason: String,
    ) {
        self.after_timeout(branch, now_ms, |step, known| {
            if known.period(branch).is_none() {
                let why = "the branch waits for no signal, time or reply now";
                return step.reply(request, Answer::WrongState(why));
            }
            step.reply(request, Answer::Taken);
            step.promise(Record::Rescheduled { branch, until_ms, reason }, |step| {
                match step.known.and_then(|known| known.course(branch)) {
                    Some(course) if until_ms <= now_ms => step.due(known.run, branch, course.round),
                    _ => step.arm_period(branch),
                }
            });
        });
    }
}
