//! TODO

use alloc::{format, string::String};

use crate::{
    id::RunId,
    transaction::{
        Activity, Fate, Index, Known, Progress, Record, Tried,
        retries::{Failed, How},
        transition::Step,
    },
    vote::{Cause, Proof, Refusal, Reply, Vote},
};

impl Step<'_> {
    /// A service answered the do of a step, or the try of a reservation.
    pub(crate) fn answered(&mut self, run: RunId, branch: Index, reply: Reply, took_ms: u64) {
        let Some(progress) = self.live.progress.get_mut(usize::from(branch)) else { return };
        if progress.activity != Activity::Doing {
            return;
        }
        let known = self.known.filter(|known| known.run == run && !known.finished);
        let known = known.filter(|known| known.decision.is_some());
        let is_voting = self.live.voting.as_ref().is_some_and(|voting| voting.run == run);
        if !is_voting && known.is_none() {
            return;
        }
        progress.activity = Activity::Idle;
        progress.heard(&reply);
        let is_certain = |known: &Known| {
            known.items(branch).is_none() && known.is_refusal_certain(branch, progress)
        };
        if matches!(reply, Reply::Refused(_)) && self.known.is_some_and(is_certain) {
            progress.may_be_done = false;
        }
        if !matches!(reply, Reply::InProgress(_)) {
            progress.tried = Some(Tried::again(progress.tried, took_ms));
        }
        match known.filter(|_| !is_voting) {
            Some(known) => self.late_do_answered(known, branch, reply),
            None => {
                progress.spent_ms = progress.spent_ms.saturating_add(took_ms);
                self.do_answered(run, branch, reply);
            }
        }
    }

    fn do_answered(&mut self, run: RunId, branch: Index, reply: Reply) {
        if let Reply::Refused(refusal) = &reply
            && self.falls_back(branch, refusal)
        {
            return;
        }
        if let Some(known) = self.past_no_return() {
            return self.answered_past(known, branch, reply);
        }
        let reserves = self.plan().is_some_and(|(_, plan)| plan.reserves(branch));
        match reply {
            Reply::Done(output) if reserves => self.voted(run, branch, Vote::Yes(output)),
            Reply::Done(output) => self.done(run, branch, output, None),
            Reply::Refused(refusal) => self.refused(run, branch, refusal),
            Reply::InProgress(after_ms) => {
                if self.known.is_some_and(|known| known.polling(branch).is_some()) {
                    // Failures that are spread over a long job must not add up.
                    let progress = &mut self.live.progress[usize::from(branch)];
                    (progress.tries, progress.unsent) = (0, 0);
                }
                self.do_later(run, branch, (after_ms, after_ms), "in progress".into());
            }
            Reply::Unsent(detail) => self.do_again(run, branch, Failed::unsent(detail)),
            Reply::RetryAfter(later) => self.do_again(run, branch, later.into()),
            Reply::Unknown(detail) => self.do_again(run, branch, Failed::unknown(detail)),
            // Others hold locks while it prepares, so it does not wait for an operator.
            Reply::Broken(message) if reserves => {
                let (code, cause) = ("service_broken".into(), Cause::Request);
                self.voted(run, branch, Vote::Lost(Refusal { code, message, cause }));
            }
            Reply::Broken(detail) => self.do_again(run, branch, Failed::broken(detail)),
        }
    }

    /// The service refused this call. But an earlier call without an answer may have succeeded: a
    /// service that refuses a known key may have done what first came with it.
    pub(crate) fn refused(&mut self, run: RunId, branch: Index, refusal: Refusal) {
        match self.live.progress[usize::from(branch)].may_be_done {
            true => self.voted(run, branch, Vote::Lost(refusal)),
            false => self.voted(run, branch, Vote::No(refusal)),
        }
    }

    /// The step is done. This is recorded before any effect that depends on it leaves.
    pub(crate) fn done(
        &mut self,
        run: RunId,
        branch: Index,
        output: Proof,
        declared: Option<String>,
    ) {
        let called = self.live.progress.get(usize::from(branch)).filter(|_| declared.is_none());
        let tried = called.and_then(|progress| progress.tried);
        let record = Record::Done { branch, output: output.clone(), declared, tried };
        if let Some(known) = self.ruled() {
            // Nothing reads it any more, and the run may wait for a year.
            *self.progress(known, branch) = Progress::default();
        } else if let Some(progress) = self.live.progress.get_mut(usize::from(branch)) {
            progress.queued = None;
        }
        self.promise(record, |step| {
            step.answer_adders(branch, &output);
            step.voted(run, branch, Vote::Yes(output));
        });
    }

    fn do_again(&mut self, run: RunId, branch: Index, failed: Failed) {
        let Some((_, plan)) = self.plan() else { return };
        let (Failed { detail, how, after_ms }, patience) = (failed, self.patience(&plan, branch));
        let progress = &mut self.live.progress[usize::from(branch)];
        progress.count(how);
        if how == How::Broken {
            let wait_ms = patience.cap_ms;
            return self.do_stuck(run, branch, wait_ms, detail);
        }
        if patience.is_over(progress.tries, progress.spent_ms) {
            return self.lose_patience(run, branch, &detail);
        }
        let wait_ms = patience.wait_ms(progress.calls());
        self.do_later(run, branch, (wait_ms, after_ms), detail);
    }

    /// The step waits for an operator, or for the transaction's deadline.
    fn do_stuck(&mut self, run: RunId, branch: Index, wait_ms: u64, detail: String) {
        self.live.progress[usize::from(branch)].last_answer = Some(detail.as_str().into());
        let is_new = self
            .known
            .is_some_and(|known| matches!(known.branches[usize::from(branch)].fate, Fate::Open));
        if is_new {
            self.out.note(Record::Stuck { branch, detail });
            self.tell_stuck();
        }
        self.wait(run, branch, wait_ms);
    }

    /// Retries after `wait_ms`, but not before the `least_ms` that the service asked for. Gives up
    /// if the time limit is reached first.
    fn do_later(
        &mut self,
        run: RunId,
        branch: Index,
        (wait_ms, least_ms): (u64, u64),
        detail: String,
    ) {
        let Some((_, plan)) = self.plan() else { return };
        let patience = self.patience(&plan, branch);
        let progress = &mut self.live.progress[usize::from(branch)];
        progress.last_answer = Some(detail.as_str().into());
        let Some(wait_ms) = patience.wait_within_ms(progress.spent_ms, wait_ms, least_ms) else {
            return self.lose_patience(run, branch, &detail);
        };
        progress.spent_ms = progress.spent_ms.saturating_add(wait_ms);
        self.wait(run, branch, wait_ms);
    }

    fn lose_patience(&mut self, run: RunId, branch: Index, detail: &str) {
        if self.pauses(branch, detail) {
            return;
        }
        let plan = self.plan().map(|(_, plan)| plan);
        let reserves = plan.as_ref().is_some_and(|plan| plan.reserves(branch));
        let has_undo = plan.is_some_and(|plan| plan.has_undo(branch));
        let stays = match self.live.progress[usize::from(branch)].may_be_done && !has_undo {
            true => "; it may be done all the same, and has no `undo`",
            false => "",
        };
        let message = format!("it was tried for long enough{stays}; its last answer: {detail}");
        let code = if reserves { "vote_timeout" } else { "step_timeout" };
        let refusal = Refusal { code: code.into(), message, cause: Cause::Passing };
        self.refused(run, branch, refusal);
    }

    /// The run was aborted during this call. The answer shows what there is to undo.
    fn late_do_answered(&mut self, known: &Known, branch: Index, reply: Reply) {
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
            return Step { known: Some(&after), live: self.live, out: self.out }.tell_all();
        }
        if !may_be_done && known.is_pending(branch) {
            return self.applied(known, branch, None);
        }
        self.tell_all();
        self.finish_if_all_told(known);
    }
}
