//! Steps that wait for an operator when their retries are used up, where others abort the run.
//!
//! * A paused step is stuck, but no timer and no restart calls it. `Paused` is forced before a
//!   caller hears of it, and `Resumed` before the next call leaves.
//! * It keeps its idempotency key, and the knowledge that an earlier call may have done it.
//! * A refusal, the deadline and an operator still abort the run.

use crate::{
    id::RunId,
    plan::Kind,
    transaction::{
        Activity, Fate, Index, Known, Live, Record, Tried, indices, transition::Transition,
    },
    vote::{JsonText, Reply},
};

impl Known {
    /// Whether a step has used up its retries, and is not called until an operator resumes it.
    pub fn is_paused(&self, branch: Index) -> bool {
        self.history(branch).is_some_and(|history| history.is_paused)
    }

    pub(crate) fn pausing_steps(&self) -> &[Index] {
        self.plan.as_ref().map_or(&[], |plan| &plan.terms.pausing_steps)
    }

    /// A branch that could prepare during the pause would hold its locks until the pause ends.
    fn may_pause(&self, live: &Live, branch: Index) -> bool {
        let Some(plan) = &self.plan else { return false };
        let may_prepare_meanwhile = (0..).zip(&plan.branches).any(|(at, planned)| {
            planned.kind == Kind::Prepare
                && !planned.after.contains(&branch)
                && self.skipped(at).is_none()
        });
        self.pausing_steps().contains(&branch) && !may_prepare_meanwhile && self.may_sleep(live)
    }

    pub(crate) fn apply_to_pauses(&mut self, record: &Record) {
        match record {
            Record::Paused { branch, detail } => self.change_history(*branch, |history, fate| {
                history.is_paused = true;
                *fate = Fate::Stuck(detail.clone());
            }),
            Record::Resumed { branch }
            | Record::Edited { branch, .. }
            | Record::Done { branch, .. }
            | Record::ItemEnded { branch, .. }
            | Record::Refused { branch, .. } => self.end_pause(*branch),
            Record::Decided { .. } => indices(self).for_each(|at| self.end_pause(at)),
            _ => {}
        }
    }

    fn end_pause(&mut self, branch: Index) {
        if self.is_paused(branch) {
            self.change_history(branch, |history, fate| {
                history.is_paused = false;
                history.timeouts = 0;
                *fate = Fate::Open;
            });
        }
    }
}

impl Transition<'_> {
    /// Pauses a step that has used up its retries, if its plan says so. Returns whether it did.
    pub(crate) fn try_pause(&mut self, branch: Index, detail: &str) -> bool {
        let Some(known) = self.known.filter(|known| known.may_pause(self.live, branch)) else {
            return false;
        };
        self.out.force(Record::Paused { branch, detail: detail.into() });
        self.wait_for_operator(known, branch, detail);
        self.forget_recorded_progress(known);
        self.answer_callers_stuck();
        true
    }

    /// A step is done, but its output is so long that a later branch would lack a value. Once that
    /// output is recorded, nobody can repair it. So the step pauses instead, if its plan says so.
    pub(crate) fn on_unusable_output(
        &mut self,
        run: RunId,
        branch: Index,
        (output, detail): (JsonText, &str),
        took_ms: u64,
    ) {
        let is_awaited = self.live.activity(branch) == Activity::Doing
            && self.live.voting.as_ref().is_some_and(|voting| voting.run == run);
        let pauses = |known: &&Known| is_awaited && known.may_pause(self.live, branch);
        let Some(known) = self.known.filter(pauses) else {
            return self.on_do_response(run, branch, Reply::Done(output), took_ms);
        };
        let progress = self.progress_mut(known, branch);
        progress.may_be_done = true;
        progress.tried = Some(Tried::again(progress.tried, took_ms));
        self.try_pause(branch, detail);
    }

    /// After a restart: paused steps stay paused. They count as possibly done, because no record
    /// says whether their calls had arrived.
    pub(crate) fn restore_pauses(&mut self, known: &Known) {
        for &branch in known.pausing_steps().iter().filter(|at| known.is_paused(**at)) {
            if let Fate::Stuck(detail) = &known.branches[usize::from(branch)].fate {
                self.wait_for_operator(known, branch, detail);
                self.progress_mut(known, branch).mark_may_arrive();
            }
        }
    }

    /// Makes the step wait without a timer, so that only an operator's command calls it again.
    fn wait_for_operator(&mut self, known: &Known, branch: Index, detail: &str) {
        let progress = self.progress_mut(known, branch);
        progress.is_begun = true;
        progress.activity = Activity::Waiting;
        progress.last_answer = Some(detail.into());
    }
}
