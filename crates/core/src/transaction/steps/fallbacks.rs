//! Fallbacks: a branch whose rules let the run go on after its service has refused it.
//!
//! Only a certain refusal allows that. After a call without a response, and after a restart during
//! a call, the step may be done although a later call is refused. Then the run aborts and undoes
//! the step, because with the fallback a customer could pay twice.

use alloc::string::String;

use crate::{
    transaction::{
        Index, Known, Progress, Record, state::history::null_output, transition::Transition,
    },
    vote::{Cause, Refusal, Vote},
};

impl Known {
    /// The code and the message of the refusal after which the run went on without a branch.
    pub fn refusal(&self, branch: Index) -> Option<(&str, &str)> {
        let (code, message) = self.history(branch)?.refusal.as_ref()?;
        Some((code, message))
    }
}

impl Transition<'_> {
    /// Goes on without a branch that its service has refused, if its rules say so. Returns whether
    /// it did.
    pub(crate) fn try_fall_back(&mut self, branch: Index, refusal: &Refusal) -> bool {
        let rules = self.known.and_then(|known| known.rules(branch));
        let is_certain = !self.live.progress[usize::from(branch)].may_be_done;
        // A call that could not be made is a mistake of the definition, and no answer.
        let goes_on = rules.is_some_and(|rules| rules.continues_on_refusal)
            && is_certain
            && refusal.cause == Cause::Business;
        if goes_on {
            self.continue_without_branch(branch, refusal.code.clone(), refusal.message.clone());
        }
        goes_on
    }

    /// Forces the refusal, so that it is durable before the fallback is called, and continues as if
    /// the branch were skipped.
    pub(crate) fn continue_without_branch(&mut self, branch: Index, code: String, message: String) {
        self.live.progress[usize::from(branch)] = Progress::default();
        self.force_then(Record::Refused { branch, code, message }, |transition| {
            let Some(known) = transition.known else { return };
            if known.rules(branch).is_some_and(|rules| rules.no_return) {
                // The run can abort again, and its deadline may have been ignored meanwhile.
                transition.arm_deadline();
            }
            transition.answer_adders(branch, &null_output());
            transition.count_vote(known.run, branch, Vote::ReadOnly);
        });
    }
}
