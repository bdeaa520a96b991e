//! Checks before a commit that the calls after the commit can be built.
//!
//! A delivery or a confirm may need a field of a skipped branch, a field that was too long to be
//! kept, or a list that turns out to be none. After the commit, such a call could only be stuck. So
//! the driver checks these calls first, one after the other, and a refusal pauses or aborts the
//! run. A passed check is not recorded: after a restart, the checks begin again.

use crate::{
    plan::Kind,
    rules::Verdict,
    transaction::{
        Decision, Index, Known, Reason, Voted, indices, state::history::null_output,
        transition::Transition,
    },
    vote::{Proof, Vote},
};

impl Known {
    /// Whether a branch was skipped, or is a wait that ended without a signal.
    pub fn has_null_output(&self, branch: Index) -> bool {
        self.skipped(branch).is_some()
            || self.is_wait(branch) && self.output(branch) == Some(&null_output())
    }

    /// Whether a part of a branch's recorded output or response was too long to be kept.
    pub fn has_partial_output(&self, branch: Index) -> bool {
        let output = self.output(branch);
        let lacks_list = output.is_none()
            && self.branches[usize::from(branch)].vote == Voted::Yes
            && self.items(branch).is_some_and(|items| items.outputs().is_some());
        lacks_list || output.into_iter().chain(self.response(branch)).any(Proof::is_partial)
    }
}

impl Transition<'_> {
    /// All have voted yes. Commits, as soon as the calls after the commit are checked.
    pub(crate) fn commit_after_checks(&mut self) {
        let Some(known) = self.known.filter(|known| known.plan.is_some()) else {
            return self.decide(Decision::Commit);
        };
        if !indices(known).any(|at| self.is_checked_before_commit(at) || known.is_paused(at)) {
            self.check_next_or_commit(known, 0);
        }
    }

    /// Whether the commit waits for the verdict on a branch. Any other check before the decision
    /// comes before the branch's vote.
    pub(crate) fn is_checked_before_commit(&self, branch: Index) -> bool {
        self.live.progress.get(usize::from(branch)).is_some_and(|it| it.is_checked)
            && self.vote_of(branch).is_some()
    }

    fn vote_of(&self, branch: Index) -> Option<&Vote> {
        self.live.voting.as_ref()?.vote(branch)
    }

    /// Whether the branch is a delivery that has a list or uses a null or partial output, or a
    /// reservation whose confirm uses the partial output of its try.
    fn needs_check_before_commit(&self, known: &Known, branch: Index) -> bool {
        // With `ask`, the caller has committed its own transaction, so this one must commit too.
        let Some(plan) = known.plan.as_ref().filter(|plan| plan.terms.ask.is_none()) else {
            return false;
        };
        // The output of a reservation is in its vote until the decision.
        let is_partial = |at: Index| {
            known.has_partial_output(at)
                || matches!(self.vote_of(at), Some(Vote::Yes(output)) if output.is_partial())
        };
        let uses = &plan.branches[usize::from(branch)].uses;
        let may_fail = match plan.kind(branch) {
            Kind::Deliver => {
                plan.rules(branch).is_some_and(|rules| rules.for_each.is_some())
                    || uses.iter().any(|at| known.has_null_output(*at) || is_partial(*at))
            }
            // What it uses of other branches was checked before its try.
            Kind::Prepare => plan.reserves(branch) && uses.contains(&branch) && is_partial(branch),
            Kind::Step => false,
        };
        may_fail
            && !known.is_on_abort(branch)
            && known.skipped(branch).is_none()
            && !known.is_past_no_return()
    }

    /// The driver has checked a branch before the decision.
    pub(crate) fn handle_commit_check(&mut self, known: &Known, branch: Index, verdict: Verdict) {
        match verdict {
            Verdict::Go { .. } | Verdict::GoWithItems { .. } | Verdict::Skip => {
                self.check_next_or_commit(known, branch + 1)
            }
            Verdict::Refuse(refusal) => {
                if self.try_pause_at_fault(branch, &refusal) {
                    return;
                }
                let branch = Some(known.branches[usize::from(branch)].name.clone());
                self.decide(Decision::Abort(Reason { branch, refusal }));
            }
        }
    }

    /// Checks the next branch from `first` on that needs it, or commits if none is left.
    fn check_next_or_commit(&mut self, known: &Known, first: Index) {
        match indices(known).find(|at| *at >= first && self.needs_check_before_commit(known, *at)) {
            Some(branch) => self.request_rule_check(known, branch),
            None => self.decide(Decision::Commit),
        }
    }
}
