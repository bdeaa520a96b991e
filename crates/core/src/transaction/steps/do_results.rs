//! Handles a service's response to the do of a step, or to the try of a reservation.
//!
//! | response | consequence |
//! |---|---|
//! | done | `Done` is forced for a step, and the branch votes yes |
//! | refused | it votes no, or `Lost` if an earlier call may have taken effect |
//! | refused because of a fault | it pauses if its plan says so, and is refused otherwise |
//! | must not be repeated | it pauses; the run aborts if it may hold rows or a reservation |
//! | in progress, unsent, unknown | it is retried until its limits abort or pause the run |
//! | makes no sense | a step is stuck and still retried; a reservation aborts the run |
//!
//! A response that arrives after an abort only shows whether the step needs its undo.

use alloc::{format, string::String};

use crate::{
    id::RunId,
    plan::Patience,
    transaction::{
        Activity, Fate, Index, Known, PauseFacts, Progress, Record, Tried,
        retries::{FailedCall, FailureKind},
        transition::Transition,
    },
    vote::{Cause, JsonText, Refusal, Reply, RetryAfter, Vote},
};

impl Transition<'_> {
    /// Notes what the response says about the step's effect, and handles it according to whether
    /// the run is still undecided.
    pub(crate) fn on_do_response(&mut self, run: RunId, branch: Index, reply: Reply, took_ms: u64) {
        let Some(progress) = self.live.progress.get_mut(usize::from(branch)) else { return };
        if progress.activity != Activity::Doing {
            return;
        }
        let unfinished = self.known.filter(|known| known.run == run && !known.finished);
        let decided = unfinished.filter(|known| known.decision.is_some());
        let is_voting = self.live.voting.as_ref().is_some_and(|voting| voting.run == run);
        if !is_voting && decided.is_none() {
            return;
        }
        progress.activity = Activity::Idle;
        progress.note_response(&reply);
        let is_certain = |known: &Known| {
            known.items(branch).is_none() && known.is_refusal_certain(branch, progress)
        };
        if matches!(reply, Reply::Refused(_)) && self.known.is_some_and(is_certain) {
            progress.may_be_done = false;
        }
        if !matches!(reply, Reply::InProgress(_)) {
            progress.tried = Some(Tried::again(progress.tried, took_ms));
        }
        match decided.filter(|_| !is_voting) {
            Some(known) => self.handle_do_after_abort(known, branch, reply),
            None => {
                progress.spent_ms = progress.spent_ms.saturating_add(took_ms);
                self.handle_do_before_decision(run, branch, reply);
            }
        }
    }

    /// Turns the response into a vote or a retry, by the table at the top of this file.
    fn handle_do_before_decision(&mut self, run: RunId, branch: Index, reply: Reply) {
        // After the point of no return, or if that may be done, a fault makes the step stuck.
        let could_abort = self.run_past_no_return().is_none_or(|known| {
            known.can_abort_for(branch) && !self.live.progress[usize::from(branch)].may_be_done
        });
        if let Reply::Refused(refusal) = &reply
            && (could_abort && self.try_pause_at_fault(branch, refusal)
                || self.try_fall_back(branch, refusal))
        {
            return;
        }
        if let Some(known) = self.run_past_no_return() {
            return self.handle_do_past_no_return(known, branch, reply);
        }
        let reserves = self.undecided_plan().is_some_and(|(_, plan)| plan.reserves(branch));
        match reply {
            Reply::Done(output) if reserves => self.count_vote(run, branch, Vote::Yes(output)),
            Reply::Done(output) => self.complete_step(run, branch, output, None),
            Reply::Refused(refusal) => self.vote_after_refusal(run, branch, refusal),
            Reply::InProgress(after_ms) => {
                if self.known.is_some_and(|known| known.polling(branch).is_some()) {
                    // Failures that are spread over a long job must not add up.
                    let progress = &mut self.live.progress[usize::from(branch)];
                    progress.tries = 0;
                    progress.unsent = 0;
                }
                self.schedule_do_retry(run, branch, after_ms, after_ms, "in progress".into());
            }
            Reply::Unsent(detail) => {
                self.handle_do_failure(run, branch, FailedCall::unsent(detail))
            }
            Reply::Unknown(detail) => {
                self.handle_do_failure(run, branch, FailedCall::unknown(detail))
            }
            // Others hold locks while it prepares, so it does not wait for an operator.
            Reply::Broken(message) if reserves => self.vote_as_broken(run, branch, message),
            Reply::RetryAfter(RetryAfter { detail, after_ms: RetryAfter::NEVER, .. })
                if self.known.is_some_and(|known| known.may_hold_rows(self.live)) =>
            {
                self.vote_as_broken(run, branch, detail)
            }
            Reply::RetryAfter(later) => self.handle_do_failure(run, branch, later.into()),
            Reply::Broken(detail) => {
                self.handle_do_failure(run, branch, FailedCall::broken(detail))
            }
        }
    }

    fn vote_as_broken(&mut self, run: RunId, branch: Index, message: String) {
        let refusal = Refusal { code: "service_broken".into(), message, cause: Cause::Request };
        self.count_vote(run, branch, Vote::Lost(refusal));
    }

    /// Votes for a branch that has failed for good. If an earlier call without a response may have
    /// succeeded, the vote is `Lost`, so that the abort undoes the step: a service that refuses a
    /// known key may have done the first request with that key.
    pub(crate) fn vote_after_refusal(&mut self, run: RunId, branch: Index, refusal: Refusal) {
        match self.live.progress[usize::from(branch)].may_be_done {
            true => self.count_vote(run, branch, Vote::Lost(refusal)),
            false => self.count_vote(run, branch, Vote::No(refusal)),
        }
    }

    /// Forces `Done`, and counts it as the step's vote. `declared` is the operator's reason, if the
    /// result comes from an operator and not from the service.
    pub(crate) fn complete_step(
        &mut self,
        run: RunId,
        branch: Index,
        output: JsonText,
        declared: Option<String>,
    ) {
        let called = self.live.progress.get(usize::from(branch)).filter(|_| declared.is_none());
        let tried = called.and_then(|progress| progress.tried);
        let record = Record::Done { branch, output: output.clone(), declared, tried };
        if let Some(known) = self.run_with_rules() {
            // Nothing reads the step's progress any more, and the run may wait for a year.
            *self.progress_mut(known, branch) = Progress::default();
        } else if let Some(progress) = self.live.progress.get_mut(usize::from(branch)) {
            progress.queued = None;
        }
        self.force_then(record, |transition| {
            transition.answer_adders(branch, &output);
            transition.count_vote(run, branch, Vote::Yes(output));
        });
    }

    /// Counts a failed do, and retries it within its limits.
    fn handle_do_failure(&mut self, run: RunId, branch: Index, failed: FailedCall) {
        let Some((_, plan)) = self.undecided_plan() else { return };
        let FailedCall { detail, kind, after_ms } = failed;
        let limits = self.retry_limits(&plan, branch);
        let progress = &mut self.live.progress[usize::from(branch)];
        progress.count_failure(kind);
        if kind == FailureKind::Broken {
            let wait_ms = limits.cap_ms;
            return self.mark_do_stuck(run, branch, wait_ms, detail);
        }
        if let Some(known) = self.known.filter(|_| after_ms == RetryAfter::NEVER) {
            return self.pause(known, branch, &detail, PauseFacts::default());
        }
        if limits.is_over(progress.tries, progress.spent_ms) {
            return self.handle_exhausted_retries(run, branch, &detail);
        }
        let wait_ms = limits.wait_ms(progress.calls());
        self.schedule_do_retry(run, branch, wait_ms, after_ms, detail);
    }

    /// Records that the step needs an operator. It is still retried, until the transaction's
    /// deadline.
    fn mark_do_stuck(&mut self, run: RunId, branch: Index, wait_ms: u64, detail: String) {
        self.live.progress[usize::from(branch)].last_answer = Some(detail.as_str().into());
        let is_new = self
            .known
            .is_some_and(|known| matches!(known.branches[usize::from(branch)].fate, Fate::Open));
        if is_new {
            self.out.note(Record::stuck(branch, detail));
            self.answer_callers_stuck();
        }
        self.schedule_retry(run, branch, wait_ms);
    }

    /// Retries after `wait_ms`, but not before the `least_ms` that the service asked for. Gives up
    /// if the time limit is reached first.
    ///
    /// A default limit must not cut short a wait that a saga's step has asked for, so such a wait
    /// counts as the longest usual one. A step that keeps asking still reaches an operator.
    fn schedule_do_retry(
        &mut self,
        run: RunId,
        branch: Index,
        wait_ms: u64,
        least_ms: u64,
        detail: String,
    ) {
        let Some((_, plan)) = self.undecided_plan() else { return };
        let limits = self.retry_limits(&plan, branch);
        let may_wait_long = !limits.is_within_chosen
            && self.known.is_some_and(|it| it.saga().is_some() && it.may_sleep(self.live));
        let counted_ms_max = match may_wait_long {
            true => limits.cap_ms.max(Patience::STEP.cap_ms),
            false => u64::MAX,
        };
        let uncounted_ms = least_ms.saturating_sub(counted_ms_max);
        let [wait_ms, least_ms] = [wait_ms, least_ms].map(|ms| ms.min(counted_ms_max));
        let progress = &mut self.live.progress[usize::from(branch)];
        progress.last_answer = Some(detail.as_str().into());
        let Some(wait_ms) = limits.wait_within_ms(progress.spent_ms, wait_ms, least_ms) else {
            return self.handle_exhausted_retries(run, branch, &detail);
        };
        progress.spent_ms = progress.spent_ms.saturating_add(wait_ms);
        self.schedule_retry(run, branch, wait_ms.saturating_add(uncounted_ms));
    }

    /// The retry limits of a do are used up: the step pauses if its plan says so, or the run
    /// aborts.
    fn handle_exhausted_retries(&mut self, run: RunId, branch: Index, detail: &str) {
        if self.try_pause(branch, detail) {
            return;
        }
        let plan = self.undecided_plan().map(|(_, plan)| plan);
        let reserves = plan.as_ref().is_some_and(|plan| plan.reserves(branch));
        let has_undo = plan.is_some_and(|plan| plan.has_undo(branch));
        let warning = match self.live.progress[usize::from(branch)].may_be_done && !has_undo {
            true => "; it may be done all the same, and has no `undo`",
            false => "",
        };
        let message = format!("it was tried for long enough{warning}; its last answer: {detail}");
        let code = if reserves { "vote_timeout" } else { "step_timeout" };
        let refusal = Refusal { code: code.into(), message, cause: Cause::Passing };
        self.vote_after_refusal(run, branch, refusal);
    }

    /// The run was aborted during this call. The response shows whether there is anything to undo.
    fn handle_do_after_abort(&mut self, known: &Known, branch: Index, reply: Reply) {
        let progress = &mut self.live.progress[usize::from(branch)];
        // The tries of the undo are counted from the beginning.
        let tried = progress.tried.take();
        let may_be_done = progress.may_be_done;
        if let Reply::Done(output) = reply {
            let done = Record::Done { branch, output, declared: None, tried };
            // Its undo may use its output.
            self.out.force(done.clone());
            let mut after = known.clone();
            after.apply(&done);
            return Transition { known: Some(&after), live: self.live, out: self.out }
                .send_decision_to_all();
        }
        if !may_be_done && known.is_pending(branch) {
            return self.mark_applied(known, branch, None);
        }
        self.send_decision_to_all();
        self.finish_if_all_applied(known);
    }
}
