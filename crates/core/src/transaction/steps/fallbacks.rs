//! Fallbacks: a branch whose refusal is a result, after which the run goes on.
//!
//! Only a certain refusal is one. After a call without an answer, and after a restart during a
//! call, the step may be done although a later call is refused. Then the run aborts and undoes it:
//! with the fallback, a customer could pay twice.

use alloc::string::String;

use crate::{
    transaction::{Index, Known, Progress, Record, state::history::null, transition::Step},
    vote::{Cause, Refusal, Vote},
};

impl Known {
    /// The code and the message of the refusal after which the run went on without a branch.
    pub fn refusal(&self, branch: Index) -> Option<(&str, &str)> {
        let (code, message) = self.course(branch)?.refusal.as_ref()?;
        Some((code, message))
    }
}

impl Step<'_> {
    /// Goes on without a branch that its service has refused, if its rules say so. Returns whether
    /// it did.
    pub(crate) fn falls_back(&mut self, branch: Index, refusal: &Refusal) -> bool {
        let rules = self.known.and_then(|known| known.rules(branch));
        let is_certain = !self.live.progress[usize::from(branch)].may_be_done;
        // A call that could not be made is a mistake of the definition, and no answer.
        let goes_on = rules.is_some_and(|rules| rules.continues_on_refusal)
            && is_certain
            && refusal.cause == Cause::Business;
        if goes_on {
            self.go_on_without(branch, refusal.code.clone(), refusal.message.clone());
        }
        goes_on
    }

    /// The refusal is durable before the fallback is called.
    pub(crate) fn go_on_without(&mut self, branch: Index, code: String, message: String) {
        self.live.progress[usize::from(branch)] = Progress::default();
        self.promise(Record::Refused { branch, code, message }, |step| {
            let Some(known) = step.known else { return };
            if known.rules(branch).is_some_and(|rules| rules.no_return) {
                // The run can abort again, and its deadline may have been ignored meanwhile.
                step.arm_deadline();
            }
            step.answer_adders(branch, &null());
            step.voted(known.run, branch, Vote::ReadOnly);
        });
    }
}
