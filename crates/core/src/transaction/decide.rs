//! Phase 3: the votes are counted, and the transaction is decided.
//!
//! This file writes the record `Decided`, answers the waiting callers, and hands over to
//! [`finish`](super::finish).
//!
//! What must hold:
//!
//! * `Decided` is forced. Its sync is the commit point: no `Commit` leaves before it (R*, section
//!   2).
//! * An abort is recorded too, and before a caller gets that answer, so the answer for a gid never
//!   changes. R* does not record it, but it has no callers that ask twice.
//! * Read-only branches drop out (R*, 3.2). A read-only transaction is recorded all the same, so
//!   that its gid keeps its answer.
//! * A transaction of one branch that can prove its outcome commits in one phase. `Delegated` is
//!   forced first, so that after a crash the branch is asked for its outcome, and never run again.
//! * A run with a commit protocol is never delegated, held or read-only. Its coordinator aborts it
//!   alone only when no member can have committed it: after a vote no, or, in three-phase commit,
//!   before `PreCommitted`. Paxos commit with F = 0 is two-phase commit: no other process can
//!   decide, and none of this applies.
//!
//! [`votes`] counts the votes, [`commit_checks`] comes last before a commit, [`deadline`] ends a
//! plan that takes too long, and [`conflict_retry`] replaces the abort after a deadlock by another
//! run.
//!
//! With a [commit protocol](crate::protocol), other processes take part in the decision. [`peers`]
//! passes their messages to [`paxos`] or [`three_phase`]:
//!
//! ```text
//! paxos        Begun ─▶ preparing ── all yes ──▶ Accepted (as acceptor 0) ─┬─ F + 1 ─▶ Decided
//!                           └─ lost, timeout, restart ─▶ Claimed (leader) ─┘
//! three-phase  preparing ── all yes ─▶ PreCommitted ── acknowledged, or dead ─▶ Decided(commit)
//!                                           └─ restart: asks the members ─────▶ Decided(either)
//! ```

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
    /// Forces the decision of an undecided run, answers its callers, and sends it to the branches.
    pub(crate) fn decide(&mut self, decision: Decision) {
        let record = self.end_voting(decision);
        self.out.force(record.clone());
        self.carry_out_new_decision(&record);
    }

    /// Drops the live state of the vote, and returns the record `Decided`, which the caller must
    /// write.
    pub(crate) fn end_voting(&mut self, decision: Decision) -> Record {
        self.live.lead = None;
        if let Some(known) = self.run_with_rules() {
            indices(known).for_each(|branch| self.restore_progress_of_accepted_do(known, branch));
        }
        let voting = self.live.voting.take();
        let case = voting.and_then(|voting| voting.case_of(&decision, &self.live.progress));
        Record::Decided { decision, case }
    }

    /// Ends the steps and carries out the decision in a record `Decided` that was just written.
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

    /// Aborts an undecided run. Past the point of no return it does nothing, and with Paxos commit
    /// it only proposes the abort, because the acceptors may have chosen commit.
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

    /// The run is decided, so tries are counted from the beginning. After an abort, calls that have
    /// not left are recalled, and the callers that added a step are answered.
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

    /// Records a decision that was made outside this node: by the only branch in a one-phase
    /// commit, or as an operator has declared it.
    pub(crate) fn record_delegated_outcome(&mut self, known: &Known, decision: Decision) {
        self.out.force(Record::Decided { decision: decision.clone(), case: None });
        let decided = Known { decision: Some(decision), ..known.clone() };
        self.carry_out_decision(&decided);
    }

    /// As [`Transition::carry_out_decision`], for the state after a record that was just written.
    pub(crate) fn carry_out_decision_after(&mut self, known: &Known, record: &Record) {
        let mut after = known.clone();
        after.apply(record);
        self.carry_out_decision(&after);
    }
}
