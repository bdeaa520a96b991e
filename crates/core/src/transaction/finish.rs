//! Phase 4: the decision is sent to the branches until each is proved finished.
//!
//! A branch that prepared is committed or rolled back, a reservation is confirmed or cancelled,
//! steps are undone from the last to the first, and deliveries are made. The phase records
//! `Applied` for the branches of a plan, `Stuck` or `Heuristic` for a branch that needs an
//! operator, and at last `Finished`.
//!
//! What must hold:
//!
//! * The decision is sent to every branch that may be prepared or done, until that branch is
//!   *proved* finished or an operator declares it so. No failure ends the
//!   [retries](super::retries).
//! * Only then `Finished` is recorded. It is lazy, since losing it only means sending the decision
//!   again (R*, section 3.1: the end record need not be forced).
//! * An [`inquiry`] is answered "abort" only when commit is impossible: never while votes are
//!   awaited.
//!
//! [`ordered_queues`] derives the deliveries' positions in their queues, [`late_results`] handles a
//! worker's attempt that ends after its undo, and [`unused_signals`] says what waits have to do.

pub(super) mod inquiry;
pub(super) mod late_results;
pub(super) mod ordered_queues;
pub(super) mod unused_signals;

use alloc::{string::String, sync::Arc, vec::Vec};

use crate::{
    id::RunId,
    plan::{CallContext, Kind, Plan, Verb},
    transaction::{
        AckWhen, Activity, Answer, Decision, Effect, Fate, Index, Known, Live, Reason, Record,
        Tried, Voted, indices,
        retries::{FailedCall, FailureKind},
        transition::Transition,
    },
    vote::{Ack, Cause},
};

impl Known {
    /// The branches at databases, shards and the event store whose commits a delivery still waits
    /// for, because its receiver may read their work. A branch that was lost or rolled back counts
    /// until an operator has run it again or resolved it.
    pub fn awaited_commits(&self, live: &Live, delivery: Index) -> impl Iterator<Item = Index> {
        let planned = self.plan.as_ref().and_then(|plan| plan.branches.get(usize::from(delivery)));
        let waits = planned.is_some_and(|it| it.kind == Kind::Deliver && !it.overtakes_commits)
            && self.decision == Some(Decision::Commit)
            && self.is_pending(delivery);
        indices(self).take_while(move |_| waits).filter(move |at| {
            self.kind(*at) == Kind::Prepare
                && !self.is_called(*at)
                && !self.has_applied_decision(live, *at)
        })
    }

    /// Whether a branch has applied the decision, is declared finished, or has nothing to do.
    pub(crate) fn has_applied_decision(&self, live: &Live, branch: Index) -> bool {
        let fate = &self.branches[usize::from(branch)].fate;
        live.activity(branch) == Activity::Finished
            || !self.concerns(branch)
            || matches!(fate, Fate::Applied | Fate::Resolved { open: false, .. })
    }
}

impl<'a> Transition<'a> {
    /// Sends the decision to every pending branch whose turn it is, except those with a call under
    /// way and those that wait for a retry.
    pub(crate) fn send_decision_to_all(&mut self) {
        let open = |known: &&Known| !known.finished && !known.is_undecided();
        if let Some(known) = self.known.filter(open) {
            self.send_decision_to_branches(known);
        }
    }

    fn send_decision_to_branches(&mut self, known: &Known) {
        for branch in indices(known) {
            self.send_decision(known, branch);
        }
    }

    /// Sends a branch its commit, rollback, undo, confirm, cancel or delivery, if its turn has come
    /// and it is idle.
    pub(crate) fn send_decision(&mut self, known: &Known, branch: Index) {
        let is_turn = known.is_pending(branch) && self.is_turn_for_decision(known, branch);
        let progress = self.progress_mut(known, branch);
        if !is_turn || progress.activity != Activity::Idle {
            return;
        }
        if known.is_wait(branch) {
            progress.activity = Activity::Applying;
            return self.out.effect(Effect::HandOver { run: known.run, branch });
        }
        if known.is_paused(branch) {
            progress.activity = Activity::Waiting;
            self.restore_paused_items(known, branch);
            return self.keep_queue_position(known, branch);
        }
        if known.has_rules() && self.defer_for_rules(known, branch) {
            return;
        }
        // This comes after the rules, so that a slow database does not lengthen a delay.
        if known.awaited_commits(self.live, branch).next().is_some() {
            return self.keep_queue_position(known, branch);
        }
        let progress = self.progress_mut(known, branch);
        progress.activity = Activity::Applying;
        if known.items(branch).is_some() {
            return self.begin_round(known, branch);
        }
        let attempt = progress.calls().saturating_add(1);
        let recorded = &known.branches[usize::from(branch)];
        let run = known.run;
        let resource = recorded.resource.clone();
        let proof = recorded.proof.clone();
        if let Fate::Rerun(_) = recorded.fate {
            return self.send_rerun(known, branch, attempt);
        }
        let do_may_be_running = progress.is_worked_on || known.polling(branch).is_some();
        let do_may_arrive =
            recorded.vote != Voted::Yes && (progress.may_be_late || do_may_be_running);
        let called = known.plan.as_ref().zip(verb_after_decision(known, branch));
        self.out.effect(match (called, known.must_commit(branch)) {
            (Some((plan, verb)), _) => {
                let within_ms = plan.branches[usize::from(branch)].persistence.call_ms;
                let is_early = do_may_arrive && matches!(verb, Verb::Undo | Verb::Cancel);
                let is_repeated = attempt > 1;
                let context = call_context(known, plan, branch, attempt);
                let context = CallContext { is_early, is_repeated, ..context };
                Effect::Call { run, branch, resource, verb, within_ms, context }
            }
            (None, false) => Effect::Abort { run, branch, resource, proof },
            (None, true) => {
                let one_phase = known.decision.is_none();
                Effect::Commit { run, branch, resource, proof, one_phase }
            }
        });
    }

    /// Keeps deliveries of later decisions from overtaking one that is not called yet.
    fn keep_queue_position(&mut self, known: &Known, branch: Index) {
        if let Some(key) = known.calls(branch).and_then(|calls| calls.order_key.clone()) {
            let resource = known.branches[usize::from(branch)].resource.clone();
            self.out.effect(Effect::KeepPlace { run: known.run, branch, resource, key });
        }
    }

    /// A step is undone after all steps that came after it, and not before their dos have been
    /// answered. A delivery leaves after the deliveries before it, and after an abort after all
    /// undos.
    pub(crate) fn is_turn_for_decision(&self, known: &Known, branch: Index) -> bool {
        let Some(plan) = &known.plan else { return true };
        let activity = |other| self.live.activity(other);
        let is_over = |other| activity(other) == Activity::Finished || !known.is_pending(other);
        match plan.kind(branch) {
            Kind::Prepare => true,
            Kind::Step => plan.followers(branch).all(|other| {
                let is_over = is_over(other) || known.is_passed_over(other);
                let is_undone = is_over && activity(other) != Activity::Doing;
                plan.kind(other) != Kind::Step || is_undone
            }),
            Kind::Deliver => {
                let is_undone = |other| {
                    plan.kind(other) == Kind::Deliver
                        || (is_over(other) || known.is_passed_over(other))
                            && activity(other) != Activity::Doing
                };
                plan.branches[usize::from(branch)].after.iter().all(|other| is_over(*other))
                    && (!known.is_aborted() || indices(known).all(is_undone))
            }
        }
    }

    /// Handles a branch's response to the decision. In a one-phase commit, that response is the
    /// decision.
    pub(crate) fn on_decision_ack(&mut self, run: RunId, branch: Index, ack: Ack, took_ms: u64) {
        let Some(known) = self.finishing_run(run) else { return };
        let Some(recorded) = known.branches.get(usize::from(branch)) else { return };
        let progress = self.progress_mut(known, branch);
        let is_over = matches!(progress.activity, Activity::Doing | Activity::Finished);
        if !known.is_pending(branch) || is_over {
            return;
        }
        progress.activity = Activity::Idle;
        progress.queued = None;
        // After a failure the undo is called again anyway.
        progress.repeats_undo &= matches!(ack, Ack::Finished | Ack::InProgress(_));
        if progress.is_begun && known.kind(branch) == Kind::Deliver {
            progress.may_be_done |= !matches!(ack, Ack::Unsent(_));
        }
        if !matches!(ack, Ack::InProgress(_)) {
            progress.tried = Some(Tried::again(progress.tried, took_ms));
        }
        let tried = progress.tried;
        let Some(ack) = self.take_ack_after_command(known, branch, ack) else { return };
        let progress = self.progress_mut(known, branch);
        match ack {
            Ack::Finished if known.decision.is_none() => {
                progress.activity = Activity::Finished;
                self.record_delegated_outcome(known, Decision::Commit);
            }
            Ack::Finished => self.mark_applied(known, branch, tried),
            Ack::Heuristic(detail) if known.decision.is_none() => {
                progress.activity = Activity::Finished;
                let name = Some(recorded.name.clone());
                let reason =
                    Reason::from_coordinator(name, "participant_lost", detail, Cause::Passing);
                self.record_delegated_outcome(known, Decision::Abort(reason));
            }
            Ack::Heuristic(detail) => self.record_heuristic(known, branch, detail),
            Ack::Unknown(detail) => {
                self.retry_required_call(known, branch, FailedCall::unknown(detail))
            }
            Ack::Unsent(detail) => {
                self.retry_required_call(known, branch, FailedCall::unsent(detail))
            }
            Ack::Broken(detail) => {
                self.retry_required_call(known, branch, FailedCall::broken(detail))
            }
            // This counts as a try, whether the service took the call or not: if it always answers
            // this, an operator is needed.
            Ack::RetryAfter(later) => {
                let failed = FailedCall { kind: FailureKind::Unknown, ..later.into() };
                self.retry_required_call(known, branch, failed);
            }
            Ack::InProgress(after_ms) => self.poll_call_in_progress(known, branch, after_ms),
        }
    }

    /// The branch has applied the decision. Without a plan this is not recorded, unless the branch
    /// was run again, because sending the decision once more costs little. With a plan the record
    /// spares services a repeated call, keeps the order of the undos, and completes the timeline.
    pub(crate) fn mark_applied(&mut self, known: &Known, branch: Index, tried: Option<Tried>) {
        let progress = self.progress_mut(known, branch);
        progress.queued = None;
        if core::mem::take(&mut progress.repeats_undo) {
            progress.activity = Activity::Idle;
            return self.send_decision(known, branch);
        }
        progress.activity = Activity::Finished;
        let is_rerun = matches!(known.branches[usize::from(branch)].fate, Fate::Rerun(_));
        if known.is_aborted() && known.has_rules() {
            // The next undo may be answered by a reply, which counts only in its turn.
            self.out.force(Record::Applied { branch, tried });
        } else if known.plan.is_some() || is_rerun {
            self.out.note(Record::Applied { branch, tried });
        }
        if self.have_all_applied(known) {
            return self.finish_if_all_applied(known);
        }
        self.send_decision_to_branches(known);
        if self.have_prepared_applied(known) {
            let is_due = |(_, ack): &mut (_, AckWhen)| *ack == AckWhen::PreparedApplied;
            for (request, ack) in self.live.waiters.extract_if(.., is_due).collect::<Vec<_>>() {
                Transition { known: Some(known), live: self.live, out: self.out }
                    .answer_or_wait(request, ack);
            }
        }
    }

    /// The branch was finished against the decision by someone else. Only a person can correct
    /// that. The transaction is kept, and shown as mixed, until an operator acknowledges it.
    fn record_heuristic(&mut self, known: &Known, branch: Index, detail: String) {
        let record = Record::Heuristic { branch, detail: detail.clone() };
        self.out.force(record.clone());
        self.out.effect(Effect::Alarm { run: known.run, branch, detail });
        self.carry_out_decision_after(known, &record);
    }

    /// The saved state, if it belongs to this run and the decision is being sent to its branches.
    pub(crate) fn finishing_run(&self, run: RunId) -> Option<&'a Known> {
        let known = self.known.filter(|known| known.run == run && !known.finished);
        known.filter(|known| !known.is_undecided())
    }

    /// Records the end once every branch is proved or declared finished. The record is lazy: if a
    /// crash loses it, the decision is only sent once more.
    pub(crate) fn finish_if_all_applied(&mut self, known: &Known) {
        if known.finished || !self.have_all_applied(known) {
            return;
        }
        if let Some(branch) = known.unreported_late_result() {
            return self.report_late_result(known, branch);
        }
        self.out.note(Record::Finished);
        self.out.effect(Effect::Close { run: known.run });
        let mixed = known.is_mixed();
        for (request, _) in core::mem::take(&mut self.live.waiters) {
            self.answer(request, if mixed { Answer::Mixed } else { Answer::Committed });
        }
        self.live.progress.clear();
    }

    fn have_all_applied(&self, known: &Known) -> bool {
        indices(known).all(|branch| known.has_applied_decision(self.live, branch))
    }

    /// Whether all branches that prepare have applied the decision. Deliveries may still be
    /// pending.
    pub(crate) fn have_prepared_applied(&self, known: &Known) -> bool {
        indices(known)
            .all(|at| known.kind(at) != Kind::Prepare || known.has_applied_decision(self.live, at))
    }
}

/// The purpose of a call after the decision; `None` if the branch does not belong to a service.
pub(crate) fn verb_after_decision(known: &Known, branch: Index) -> Option<Verb> {
    let reserves = known.plan.as_ref().is_some_and(|plan| plan.reserves(branch));
    match (known.kind(branch), &known.decision) {
        (Kind::Prepare, _) if !reserves => None,
        (Kind::Prepare, Some(Decision::Abort(_))) => Some(Verb::Cancel),
        (Kind::Prepare, _) => Some(Verb::Confirm),
        (Kind::Step, _) => Some(Verb::Undo),
        (Kind::Deliver, _) => Some(Verb::Deliver),
    }
}

/// The data that a branch's call may use after the decision.
pub(crate) fn call_context(
    known: &Known,
    plan: &Arc<Plan>,
    branch: Index,
    attempt: u32,
) -> CallContext {
    let output = |used: &Index| Some((*used, known.output(*used)?.clone()));
    let outputs = plan.branches[usize::from(branch)].uses.iter().filter_map(output).collect();
    CallContext { plan: Arc::clone(plan), outputs, attempt, is_early: false, is_repeated: false }
}
