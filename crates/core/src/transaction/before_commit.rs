//! The last check before a commit: deliveries that have a list, or use a null output.
//!
//! After the commit, a delivery that needs a field of a skipped branch could only be stuck. So the
//! driver checks these deliveries first, one after the other, and a refusal aborts the run. Nothing
//! is recorded: after a restart, the checks begin again.

use super::{Decision, Index, Known, Reason, Step, course::null, indices};
use crate::{plan::Kind, rules::Verdict};

impl Known {
    /// Whether a branch was skipped, or is a wait that ended without a signal.
    pub fn has_null_output(&self, branch: Index) -> bool {
        self.skipped(branch).is_some()
            || self.is_wait(branch) && self.output(branch) == Some(&null())
    }

    fn needs_check_before_commit(&self, branch: Index) -> bool {
        // With `ask`, the caller has committed its own transaction, so this one must commit too.
        let has_ask = self.plan.as_ref().is_some_and(|plan| plan.terms.ask.is_some());
        let has_list = self.rules(branch).is_some_and(|rules| rules.for_each.is_some());
        let uses_null = self.uses(branch).into_iter().flatten().any(|it| self.has_null_output(*it));
        self.kind(branch) == Kind::Deliver
            && !self.is_on_abort(branch)
            && self.skipped(branch).is_none()
            && (has_list || uses_null)
            && !has_ask
            && !self.is_past_no_return()
    }
}

impl Step<'_> {
    /// All have voted yes. Commits, as soon as the deliveries are checked.
    pub(super) fn commit_after_checks(&mut self) {
        let Some(known) = self.ruled() else { return self.decide(Decision::Commit) };
        let is_checked = |at: Index| {
            let progress = self.live.progress.get(usize::from(at));
            known.kind(at) == Kind::Deliver && progress.is_some_and(|it| it.is_checked)
        };
        if !indices(known).any(is_checked) {
            self.check_next_delivery(known, 0);
        }
    }

    /// The driver has checked a delivery before the decision.
    pub(super) fn checked_before_commit(&mut self, known: &Known, branch: Index, verdict: Verdict) {
        match verdict {
            Verdict::Go { .. } | Verdict::GoWithItems { .. } | Verdict::Skip => {
                self.check_next_delivery(known, branch + 1)
            }
            Verdict::Refuse(refusal) => {
                let branch = Some(known.branches[usize::from(branch)].name.clone());
                self.decide(Decision::Abort(Reason { branch, refusal }));
            }
        }
    }

    fn check_next_delivery(&mut self, known: &Known, first: Index) {
        match indices(known).find(|at| *at >= first && known.needs_check_before_commit(*at)) {
            Some(branch) => self.check(known, branch),
            None => self.decide(Decision::Commit),
        }
    }
}
