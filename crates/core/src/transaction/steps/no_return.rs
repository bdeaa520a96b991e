//! The point of no return is a step that cannot be undone. Once it may be done, the run cannot
//! abort any more, and can only go forward.
//!
//! `Reached` is forced before that step is called. From then on it and all later steps are retried
//! as deliveries are, and are stuck where others would abort the run. There are two ways back: the
//! step's service refuses it while no earlier call may have done it, or an operator declares that
//! it is not done. After a restart an earlier call always may have.

use crate::{
    transaction::{
        Index, Known,
        retries::{FailedCall, FailureKind, refusal_as_failure},
        transition::Transition,
    },
    vote::{Refusal, Reply, Vote},
};

/// The reason with which a command is refused that would abort such a run.
pub(crate) const PAST_NO_RETURN: &str =
    "it is past its point of no return, and can only go forward";

impl Known {
    /// Whether the run aborts if a step is certainly not done.
    pub(crate) fn can_abort_for(&self, branch: Index) -> bool {
        let point = self.plan.as_ref().and_then(|plan| plan.no_return());
        point == Some(branch) || !self.is_past_no_return()
    }
}

impl<'a> Transition<'a> {
    /// The run, if it is undecided and past its point of no return.
    pub(crate) fn run_past_no_return(&self) -> Option<&'a Known> {
        self.run_with_rules().filter(|known| known.decision.is_none() && known.is_past_no_return())
    }

    /// Handles the response to a do past the point of no return, where failures are retried for
    /// ever.
    pub(crate) fn handle_do_past_no_return(&mut self, known: &Known, branch: Index, reply: Reply) {
        let progress = self.progress_mut(known, branch);
        let failed = match reply {
            Reply::Done(output) => return self.complete_step(known.run, branch, output, None),
            Reply::Refused(refusal) if !progress.may_be_done && known.can_abort_for(branch) => {
                return self.count_vote(known.run, branch, Vote::No(refusal));
            }
            Reply::InProgress(after_ms) => {
                return self.poll_call_in_progress(known, branch, after_ms);
            }
            Reply::Refused(Refusal { message, .. }) => refusal_as_failure(&message),
            Reply::Unsent(detail) => FailedCall::unsent(detail),
            Reply::RetryAfter(later) => FailedCall { kind: FailureKind::Unknown, ..later.into() },
            Reply::Unknown(detail) => FailedCall::unknown(detail),
            Reply::Broken(detail) => FailedCall::broken(detail),
        };
        self.retry_required_call(known, branch, failed);
    }

    /// A reply has refused a call that must succeed. The call is repeated, unless one is under way.
    pub(crate) fn handle_refusal_without_abort(
        &mut self,
        known: &Known,
        branch: Index,
        message: &str,
    ) {
        let failed = refusal_as_failure(message);
        if !self.live.activity(branch).is_called() {
            return self.retry_accepted_call(known, branch, failed);
        }
        self.mark_stuck(known, branch, failed.detail);
    }
}
