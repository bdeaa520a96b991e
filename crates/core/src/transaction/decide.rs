//! Takes the decision: records it, answers the callers, and sends it to the branches.

pub(super) mod commit_checks;
pub(super) mod conflict_retry;
pub(super) mod deadline;
pub(super) mod paxos;
pub(super) mod peers;
pub(super) mod three_phase;
pub(super) mod votes;

use crate::transaction::{
    Activity, Answer, Decision, Effect, Known, Reason, Record, Saved, Voting, indices,
    transition::Transition,
};

impl Transition<'_> {
    /// Records the decision of a run that waits for votes or has begun, answers its callers, and
    /// sends it to the branches.
    pub(crate) fn decide(&mut self, decision: Decision) {
        let record = self.end_voting(decision);
        self.out.force(record.clone());
        self.carry_out_new_decision(&record);
    }

    pub(crate) fn end_voting(&mut self, decision: Decision) -> Record {
        self.live.lead = None;
        if let Some(known) = self.run_with_rules() {
            indices(known).for_each(|branch| self.restore_progress_of_accepted_do(known, branch));
        }
        let voting = self.live.voting.take();
        let case = voting.and_then(|voting| voting.case_of(&decision, &self.live.progress));
        Record::Decided { decision, case }
    }

    pub(crate) fn carry_out_new_decision(&mut self, record: &Record) {
        let mut after = Saved { known: self.known.cloned() };
        after.apply(record);
        let mut decided = after.known.expect("only a run that is voted on or begun is decided");
        self.record_items_not_done(&mut decided);
        self.end_step_phase(&decided);
        self.carry_out_decision(&decided);
    }

    /// Delegates the decision to the only branch. This is recorded first, so that after a crash the
    /// branch is asked for its outcome, and not run again.
    pub(crate) fn delegate_decision(&mut self) {
        let voting = self.live.voting.take().expect("only a run that is voted on is delegated");
        let case = voting.case_to_commit(&self.live.progress);
        self.out.force(Record::Delegated(case.clone()));
        let delegated = Known::new(&case, None);
        Transition { known: Some(&delegated), live: self.live, out: self.out }
            .send_decision_to_all();
    }

    /// Answers the callers that waited for the decision, sends it to the branches, and finishes at
    /// once if no branch needs it. `decided` is the state after the decision is applied.
    pub(crate) fn carry_out_decision(&mut self, decided: &Known) {
        let waiters = core::mem::take(&mut self.live.waiters);
        let mut after = Transition { known: Some(decided), live: self.live, out: self.out };
        for (request, ack) in waiters {
            after.answer_or_wait(request, ack);
        }
        after.send_decision_to_all();
        after.finish_if_all_applied(decided);
    }

    /// Aborts an undecided run: at once, unless others may have committed it already.
    pub(crate) fn abort_if_possible(&mut self, reason: Reason) {
        if self.run_past_no_return().is_some() {
            return;
        }
        if self.live.voting.as_ref().is_some_and(Voting::is_paxos) {
            self.propose_abort(reason);
        } else {
            self.decide(Decision::Abort(reason));
        }
    }

    /// The run is decided: tries are counted from the beginning, and callers that added a step are
    /// answered.
    pub(crate) fn end_step_phase(&mut self, decided: &Known) {
        if decided.plan.is_none() {
            return;
        }
        for progress in &mut self.live.progress {
            progress.reset_tries();
            progress.last_answer = None;
            progress.is_checked = false;
            progress.end_wait();
            progress.tried = progress.tried.filter(|_| progress.activity == Activity::Doing);
        }
        if let Some(Decision::Abort(reason)) = &decided.decision {
            if self.live.progress.iter().any(|entry| entry.activity == Activity::Doing) {
                self.out.effect(Effect::Recall { run: decided.run });
            }
            for (request, _) in core::mem::take(&mut self.live.adders) {
                self.answer(request, Answer::Aborted(reason.clone()));
            }
        }
    }

    /// The only branch has answered how it ended: that is the decision.
    pub(crate) fn record_delegated_outcome(&mut self, known: &Known, decision: Decision) {
        self.out.force(Record::Decided { decision: decision.clone(), case: None });
        let decided = Known { decision: Some(decision), ..known.clone() };
        self.carry_out_decision(&decided);
    }

    /// Announces the state after `record`, which is about to be applied.
    pub(crate) fn carry_out_decision_after(&mut self, known: &Known, record: &Record) {
        let mut after = known.clone();
        after.apply(record);
        self.carry_out_decision(&after);
    }
}
