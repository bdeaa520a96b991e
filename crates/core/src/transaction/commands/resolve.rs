//! The command `resolve`, by which an operator declares how a branch has ended.
//!
//! Before the decision it gives a step its result: done lets the run continue, and not done aborts
//! it. After the decision it ends the retries of a branch that is stuck or has ended against the
//! decision. If the decision was left to a branch or a commit protocol that can no longer tell it,
//! the declaration becomes the decision.

use alloc::string::String;

use crate::{
    id::RequestId,
    plan::Kind,
    transaction::{
        Activity, Answer, Decision, Fate, Index, Known, Reason, Record,
        state::history::null_output, steps::no_return::PAST_NO_RETURN, transition::Transition,
    },
    vote::{Cause, JsonText, Refusal, Vote},
};

/// An operator's declaration about a branch.
pub(crate) struct Resolution {
    /// Whether the branch was seen committed at the participant.
    pub(crate) committed: bool,
    /// Resolve the branch even if it can still end by itself.
    pub(crate) anyway: bool,
    /// The reason, and who gave the command.
    pub(crate) reason: String,
}

impl Transition<'_> {
    /// Records the declaration, unless the branch is finished or can still end by itself.
    pub(crate) fn resolve_command(
        &mut self,
        request: RequestId,
        branch: Index,
        declared: Resolution,
    ) {
        let Some(known) = self.known else {
            return self.answer(request, Answer::NoSuchTransaction);
        };
        if self.live.voting.is_some() && known.kind(branch) == Kind::Step {
            return self.resolve_step(known, request, branch, declared, None);
        }
        // A run that its commit protocol decides can be resolved only after the votes. By then all
        // processes that could decide may have forgotten it, and the operator has seen the outcome.
        let is_voting = self.live.voting.is_some();
        let open = known.branches.get(usize::from(branch)).filter(|_| known.concerns(branch));
        let Some(recorded) = open.filter(|_| !known.finished && !is_voting) else {
            return self.answer(request, Answer::WrongState(known.state()));
        };
        let activity = self.progress_mut(known, branch).activity;
        if activity == Activity::Doing {
            return self.answer(request, Answer::CallUnderWay);
        }
        if activity == Activity::Finished || recorded.fate == Fate::Applied {
            let state = "the branch is finished at its participant";
            return self.answer(request, Answer::WrongState(state));
        }
        if matches!(recorded.fate, Fate::Resolved { open: false, .. }) {
            return self.answer(request, Answer::WrongState("the branch is resolved already"));
        }
        if known.items(branch).is_some() && !declared.anyway && !recorded.is_against {
            return self.resolve_items(known, request, branch, declared);
        }
        let Resolution { committed, anyway, reason } = declared;
        // A declaration ends a service's branch: it is not called any more.
        let open = !known.is_called(branch)
            && !matches!(recorded.fate, Fate::Stuck(_) | Fate::Heuristic(_));
        if open && !anyway {
            return self.answer(request, Answer::EndsByItself);
        }
        // The answer to the call under way could be mistaken for the answer to the next one.
        if open && activity.is_called() {
            return self.answer(request, Answer::CallUnderWay);
        }
        self.progress_mut(known, branch).queued = None;
        let record = Record::Resolved { branch, committed, open, reason: reason.clone() };
        self.out.force(record.clone());
        self.answer(request, Answer::Taken);
        if known.decision.is_some() {
            return self.carry_out_decision_after(known, &record);
        }
        let mut resolved = known.clone();
        resolved.apply(&record);
        let decision = if committed {
            Decision::Commit
        } else {
            let name = Some(recorded.name.clone());
            Decision::Abort(Reason::from_coordinator(name, "resolved", reason, Cause::Business))
        };
        self.live.lead = None;
        self.record_delegated_outcome(&resolved, decision);
    }

    pub(crate) fn resolve_with_output(
        &mut self,
        request: RequestId,
        branch: Index,
        output: JsonText,
        reason: String,
    ) {
        if let Some(known) = self.known.filter(|known| known.takes_corrected_output(branch)) {
            return self.correct_output(known, request, branch, (output, reason));
        }
        let takes_output = |known: &&Known| {
            self.live.voting.is_some()
                && known.kind(branch) == Kind::Step
                && known.rules(branch).is_none_or(|rules| rules.for_each.is_none())
        };
        let Some(known) = self.known.filter(takes_output) else {
            let why = "only a step without items takes an output, and only before the decision";
            return self.answer(request, Answer::WrongState(why));
        };
        let declared = Resolution { committed: true, anyway: false, reason };
        self.resolve_step(known, request, branch, declared, Some(output));
    }

    /// Resolves a step before the decision. If it is declared done, the run continues; otherwise
    /// the run aborts.
    fn resolve_step(
        &mut self,
        known: &Known,
        request: RequestId,
        branch: Index,
        declared: Resolution,
        output: Option<JsonText>,
    ) {
        let Some(voting) = &self.live.voting else { return };
        if usize::from(branch) >= voting.branches.len() || voting.vote(branch).is_some() {
            return self.answer(request, Answer::WrongState("the step has its answer"));
        }
        let progress = self.progress_mut(known, branch);
        if progress.activity.is_called() {
            return self.answer(request, Answer::CallUnderWay);
        }
        if !progress.is_begun && known.wait_period(branch).is_none() {
            return self.answer(request, Answer::WrongState("the step's turn has not come"));
        }
        // Past the point of no return, items that are done cannot be taken back.
        let has_done_items = known.items(branch).is_some_and(|items| items.done() > 0);
        let can_abort =
            known.can_abort_for(branch) && !(has_done_items && known.is_past_no_return());
        if !declared.committed && !can_abort {
            return self.answer(request, Answer::WrongState(PAST_NO_RETURN));
        }
        if known.items(branch).is_some() && !(declared.committed && declared.anyway) {
            return self.resolve_items(known, request, branch, declared);
        }
        let Resolution { committed: is_done, reason, .. } = declared;
        self.answer(request, Answer::Taken);
        if is_done {
            let output = output.or_else(|| known.is_wait(branch).then(null_output));
            let output = output.unwrap_or_default();
            return self.complete_step(known.run, branch, output, Some(reason));
        }
        let refusal =
            Refusal { code: "declared_undone".into(), message: reason, cause: Cause::Business };
        self.count_vote(known.run, branch, Vote::No(refusal));
    }
}
