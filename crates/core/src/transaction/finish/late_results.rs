//! Late results: a worker's attempt has lost its lease, and has ended after its run was aborted.
//! No barrier stops such an attempt, so an undo that began before its end may have missed it.
//!
//! | the step's undo | consequence |
//! |---|---|
//! | is still to be called | none |
//! | is under way | `LateResult`; it is called once more after it has succeeded |
//! | has succeeded, and no later [try](crate::tries) can exist | `LateResult`; it is called again |
//! | otherwise | `Found`: the run is mixed, and waits for an operator |
//!
//! The undo of a single item is not repeated. `Found` would end the undos of the other items, so
//! while those go on, `LateResult` is recorded, and `Found` takes the place of `Finished`.

use alloc::string::String;

use crate::{
    id::RunId,
    plan::Kind,
    transaction::{
        Activity, Effect, Fate, Index, ItemIndex, Known, Progress, Record, indices,
        transition::Transition,
    },
    tries,
};

/// How many late attempts of a step are remembered, to recognise a repeated report.
const LATE_ATTEMPTS_MAX: usize = 16;

const EFFECT_MAY_REMAIN: &str = "an attempt that had lost its lease ended after its undo, so its \
    effect may remain: check that, undo it by hand, and then run `handfast tx resolve`";

impl Known {
    fn late_attempts(&self, branch: Index) -> &[String] {
        self.history(branch).map_or(&[], |history| &history.late_attempts)
    }

    /// After a restart: whether the next success of an undo is no proof. A worker may answer the
    /// new call with the result of an undo that began before the late result.
    pub(crate) fn must_repeat_undo(&self, branch: Index) -> bool {
        !self.late_attempts(branch).is_empty()
            && self.items(branch).is_none()
            && self.is_pending(branch)
    }

    /// Whether a step's undo can be called once more after it has succeeded. If no other undo is
    /// due, a later try may have begun, whose work the repeated undo could revert. And an ordered
    /// delivery that has entered its queue would lose its position.
    fn can_undo_again(&self, branch: Index) -> bool {
        !self.finished
            && self.next_try().is_none()
            && self.branches[usize::from(branch)].fate == Fate::Applied
            && self.items(branch).is_none()
            && tries::is_undo_due(self)
            && self.queued().is_none_or(|places| places.is_empty())
    }

    /// A branch with items that has a late result of which no operator was told yet.
    pub(crate) fn unreported_late_result(&self) -> Option<Index> {
        indices(self).take_while(|_| self.is_aborted()).find(|at| {
            self.items(*at).is_some()
                && !self.late_attempts(*at).is_empty()
                && !self.branches[usize::from(*at)].is_against
        })
    }

    pub(crate) fn apply_late_result(&mut self, branch: Index, attempt: &str) {
        self.change_history(branch, |history, fate| {
            if history.late_attempts.len() >= LATE_ATTEMPTS_MAX {
                history.late_attempts.remove(0);
            }
            history.late_attempts.push(attempt.into());
            if *fate == Fate::Applied {
                *fate = Fate::Open;
            }
        });
    }
}

impl Transition<'_> {
    /// Handles the report of a late attempt, by the table at the top of this file.
    pub(crate) fn on_late_result(
        &mut self,
        run: RunId,
        branch: Index,
        item: Option<ItemIndex>,
        attempt: String,
    ) {
        let Some(known) = self.known.filter(|known| known.run == run && known.is_aborted()) else {
            return;
        };
        let is_new_finding = known.kind(branch) == Kind::Step
            && known.plan.as_ref().is_some_and(|plan| plan.has_undo(branch))
            && !known.branches[usize::from(branch)].is_against
            && !known.late_attempts(branch).contains(&attempt);
        if !is_new_finding {
            return;
        }
        let record = Record::LateResult { branch, attempt };
        if !known.finished && known.is_pending(branch) {
            if self.has_undo_begun(known, branch, item) {
                self.progress_mut(known, branch).repeats_undo = known.items(branch).is_none();
                self.out.force(record);
            }
        } else if known.can_undo_again(branch) {
            let progress = self.progress_mut(known, branch);
            *progress = Progress { may_be_late: progress.may_be_late, ..Progress::default() };
            self.force_then(record, |transition| transition.send_decision_to_all());
        } else {
            self.report_late_result(known, branch);
        }
    }

    /// Whether the undo of a pending step, or of one of its items, may end without another call.
    fn has_undo_begun(&self, known: &Known, branch: Index, item: Option<ItemIndex>) -> bool {
        let is_called = self.live.activity(branch) == Activity::Applying;
        let Some((items, item)) = known.items(branch).zip(item) else {
            return is_called || known.wait_period(branch).is_some();
        };
        let calls = self.live.progress.get(usize::from(branch)).and_then(|it| it.items.as_deref());
        let mut open = calls.into_iter().flat_map(|calls| calls.open());
        items.state(item).is_some_and(|state| !state.is_unfinished())
            || is_called && open.any(|(at, it)| at == item && it.activity.is_called())
    }

    /// Makes the run mixed, and alerts an operator that the attempt's effect may remain.
    pub(crate) fn report_late_result(&mut self, known: &Known, branch: Index) {
        self.out.effect(Effect::Alarm { run: known.run, branch, detail: EFFECT_MAY_REMAIN.into() });
        self.record_found(known, branch, true, EFFECT_MAY_REMAIN.into());
    }
}
