//! Branches that are not called again until an operator acts.
//!
//! | a branch pauses if | and its plan lists it in |
//! |---|---|
//! | its retries are used up | `pausing_steps` |
//! | it meets a [fault](Refusal::is_fault), or a later branch cannot use its output | either list |
//! | its call [must not be repeated](crate::vote::RetryAfter::NEVER) | (no list is needed) |
//!
//! * A paused branch is stuck, but no timer and no restart calls it. The pause is forced before a
//!   caller hears of it, and its end before the next call leaves.
//! * It keeps its idempotency key, and the knowledge whether an earlier call may have done it.
//! * A refusal, the deadline and an operator still abort the run.
//!
//! Nodes of 0.6.0 take `Paused` and `Resumed` only for `pausing_steps`, and only before the
//! decision. So every other pause is a field of the record `Stuck`, which they ignore.

use alloc::{format, string::String, vec::Vec};

use serde::{Deserialize, Serialize};

use crate::{
    id::RunId,
    limits::REASON_BYTES_MAX,
    plan::Kind,
    transaction::{
        Activity, Fate, Index, ItemIndex, Known, Live, Record, Tried, indices,
        state::record_parts::is_empty, transition::Transition,
    },
    vote::{JsonText, Refusal, Reply},
};

/// What is known of a branch when it pauses.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct PauseFacts {
    /// Whether it has met a [fault](Refusal::is_fault).
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub is_at_fault: bool,
    /// Whether no call of it can have taken effect, so that an abort need not undo it.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub is_not_done: bool,
    /// An output that later branches cannot use. After an abort, its undo gets it.
    #[serde(skip_serializing_if = "is_empty")]
    pub output: JsonText,
    /// Of a list: the items that need an operator.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub items: Vec<ItemIndex>,
}

/// What a record `Stuck` says about a pause.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PauseChange {
    /// As the record `Paused`.
    Begins(PauseFacts),
    /// As the record `Resumed`.
    Ends,
}

impl PauseFacts {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Known {
    /// Whether a branch is not called until an operator resumes it.
    pub fn is_paused(&self, branch: Index) -> bool {
        self.history(branch).is_some_and(|history| history.is_paused)
    }

    /// Whether a branch is paused because of a [fault](Refusal::is_fault).
    pub fn is_paused_at_fault(&self, branch: Index) -> bool {
        self.history(branch).is_some_and(|history| history.pause.is_at_fault)
    }

    /// Whether a branch is paused, and no call of it can have taken effect.
    pub(crate) fn is_paused_without_effect(&self, branch: Index) -> bool {
        self.history(branch).is_some_and(|history| history.pause.is_not_done)
    }

    fn is_pausing_step(&self, branch: Index) -> bool {
        self.decision.is_none()
            && self.plan.as_ref().is_some_and(|plan| plan.terms.pausing_steps.contains(&branch))
    }

    /// Whether a branch would pause now if it met a fault.
    pub fn pauses_at_fault(&self, live: &Live, branch: Index) -> bool {
        let is_listed = self.plan.as_ref().is_some_and(|plan| plan.terms.pauses_at_fault(branch));
        is_listed && self.decision.is_none() && self.holds_nothing_during_pause(live, branch)
    }

    /// A branch that could prepare during the pause would hold its locks until the pause ends.
    fn holds_nothing_during_pause(&self, live: &Live, branch: Index) -> bool {
        let Some(plan) = &self.plan else { return false };
        let may_prepare_meanwhile = (0..).zip(&plan.branches).any(|(at, planned)| {
            planned.kind == Kind::Prepare
                && at != branch
                && !planned.after.contains(&branch)
                && self.skipped(at).is_none()
        });
        !may_prepare_meanwhile && self.may_sleep(live)
    }

    pub(crate) fn apply_to_pauses(&mut self, record: &Record) {
        match record {
            Record::Paused { branch, detail, facts }
            | Record::Stuck { branch, detail, pause: Some(PauseChange::Begins(facts)) } => self
                .change_history(*branch, |history, fate| {
                    let earlier = core::mem::replace(&mut history.pause, facts.clone());
                    if is_empty(&facts.output) {
                        history.pause.output = earlier.output;
                    }
                    history.is_paused = true;
                    *fate = Fate::Stuck(detail.clone());
                }),
            Record::Resumed { branch }
            | Record::Stuck { branch, pause: Some(PauseChange::Ends), .. }
            | Record::Edited { branch, .. }
            | Record::Done { branch, .. }
            | Record::ItemEnded { branch, .. }
            | Record::Skipped { branch, .. }
            | Record::Reached { branch }
            | Record::Applied { branch, .. }
            | Record::Resolved { branch, .. }
            | Record::Refused { branch, .. } => self.end_pause(*branch),
            Record::Decided { .. } => indices(self).for_each(|at| {
                self.end_pause(at);
                self.keep_output_for_undo(at);
            }),
            _ => {}
        }
    }

    fn end_pause(&mut self, branch: Index) {
        if self.is_paused(branch) {
            self.change_history(branch, |history, fate| {
                history.is_paused = false;
                history.pause.is_at_fault = false;
                history.pause.is_not_done = false;
                history.pause.items.clear();
                history.timeouts = 0;
                *fate = Fate::Open;
            });
        }
    }

    /// Without the output, the undo could take a step that is done for one that has never run.
    fn keep_output_for_undo(&mut self, branch: Index) {
        let recorded = &mut self.branches[usize::from(branch)];
        if recorded.lacks_result()
            && let Some(history) = &mut recorded.course
            && !is_empty(&history.pause.output)
        {
            recorded.proof = core::mem::take(&mut history.pause.output);
        }
    }
}

impl Transition<'_> {
    /// Pauses a step that has used up its retries, if its plan says so. Returns whether it did.
    pub(crate) fn try_pause(&mut self, branch: Index, detail: &str) -> bool {
        let pauses = |known: &&Known| {
            known.is_pausing_step(branch) && known.holds_nothing_during_pause(self.live, branch)
        };
        let Some(known) = self.known.filter(pauses) else { return false };
        self.pause(known, branch, detail, PauseFacts::default());
        true
    }

    /// Pauses a branch if this refusal shows a fault, and its plan says so. Returns whether it did.
    pub(crate) fn try_pause_at_fault(&mut self, branch: Index, refusal: &Refusal) -> bool {
        let pauses =
            |known: &&Known| refusal.is_fault() && known.pauses_at_fault(self.live, branch);
        let Some(known) = self.known.filter(pauses) else { return false };
        let mut detail = format!("{}: {}", refusal.code, refusal.message);
        detail.truncate(detail.floor_char_boundary(REASON_BYTES_MAX));
        self.pause(known, branch, &detail, PauseFacts { is_at_fault: true, ..Default::default() });
        true
    }

    /// Pauses a branch whatever its plan says.
    pub(crate) fn pause(
        &mut self,
        known: &Known,
        branch: Index,
        detail: &str,
        mut facts: PauseFacts,
    ) {
        let is_undecided = known.decision.is_none();
        facts.is_not_done = is_undecided && !self.progress_mut(known, branch).may_be_done;
        facts.items = self.live.failed_items(branch);
        let can_abort_again = facts.is_not_done && known.is_past_no_return();
        self.wait_for_operator(known, branch, detail);
        let detail = String::from(detail);
        let record = match known.is_pausing_step(branch) {
            true => Record::Paused { branch, detail, facts },
            false => Record::Stuck { branch, detail, pause: Some(PauseChange::Begins(facts)) },
        };
        self.force_then(record, |transition| {
            if can_abort_again {
                // The deadline may have been ignored while the point of no return was called.
                transition.arm_deadline();
            }
        });
        if is_undecided {
            self.forget_recorded_progress(known);
        }
        self.answer_callers_stuck();
    }

    /// Ends the pause of a branch, and calls it or checks its rules again.
    pub(crate) fn resume(&mut self, known: &Known, branch: Index) {
        let record = match &known.branches[usize::from(branch)].fate {
            Fate::Stuck(detail) if !known.is_pausing_step(branch) => {
                Record::Stuck { branch, detail: detail.clone(), pause: Some(PauseChange::Ends) }
            }
            _ => Record::Resumed { branch },
        };
        self.force_then(record, |transition| transition.on_retry_timer(known.run, branch));
    }

    /// A step is done, but a later branch could not work with its output. So the step pauses, if
    /// its plan says so, and another call or an operator can give a better one.
    pub(crate) fn on_unusable_output(
        &mut self,
        run: RunId,
        branch: Index,
        (output, detail): (JsonText, &str),
        took_ms: u64,
    ) {
        let is_awaited = self.live.activity(branch) == Activity::Doing
            && self.live.voting.as_ref().is_some_and(|voting| voting.run == run);
        let pauses = |known: &&Known| is_awaited && known.pauses_at_fault(self.live, branch);
        let Some(known) = self.known.filter(pauses) else {
            return self.on_do_response(run, branch, Reply::Done(output), took_ms);
        };
        let progress = self.progress_mut(known, branch);
        progress.may_be_done = true;
        progress.tried = Some(Tried::again(progress.tried, took_ms));
        self.pause(known, branch, detail, PauseFacts { output, ..PauseFacts::default() });
    }

    /// After a restart of an undecided run: paused branches stay paused.
    pub(crate) fn restore_pauses(&mut self, known: &Known) {
        for branch in indices(known).filter(|at| known.is_paused(*at)) {
            if let Fate::Stuck(detail) = &known.branches[usize::from(branch)].fate {
                self.wait_for_operator(known, branch, detail);
                if !known.is_paused_without_effect(branch) {
                    self.progress_mut(known, branch).mark_may_arrive();
                }
                self.restore_paused_items(known, branch);
            }
        }
    }

    /// Makes the branch wait without a timer, so that only an operator's command calls it again.
    fn wait_for_operator(&mut self, known: &Known, branch: Index, detail: &str) {
        let progress = self.progress_mut(known, branch);
        // For a delivery, this flag says that the node knows of all its calls.
        progress.is_begun |= known.kind(branch) != Kind::Deliver;
        progress.activity = Activity::Waiting;
        progress.last_answer = Some(detail.into());
    }
}
