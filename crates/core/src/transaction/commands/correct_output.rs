//! The command `resolve` with an output, for a step that has one already.
//!
//! An output normally never changes, because later calls are built from it. An operator may replace
//! it only while it holds up the run: a branch that uses it is paused, or the step's undo uses it
//! and is stuck, as when a part of it could not be kept. The record is a second `Done`.

use alloc::{string::String, vec::Vec};

use crate::{
    id::RequestId,
    plan::Kind,
    transaction::{Answer, Fate, Index, Known, Record, Voted, indices, transition::Transition},
    vote::{JsonText, Vote},
};

impl Known {
    /// Whether an operator may replace the output of a step.
    pub fn takes_corrected_output(&self, step: Index) -> bool {
        let has_one_output = self.kind(step) == Kind::Step
            && self.rules(step).is_none_or(|rules| rules.for_each.is_none());
        has_one_output && self.held_up_by_output(step).next().is_some()
    }

    /// The branches that wait for an operator, and could go on with another output of a step.
    fn held_up_by_output(&self, step: Index) -> impl Iterator<Item = Index> {
        let recorded = &self.branches[usize::from(step)];
        let is_held_up = move |at: Index| match self.decision {
            None => recorded.vote == Voted::Yes && self.is_paused(at),
            Some(_) => {
                at == step && self.is_pending(step) && matches!(recorded.fate, Fate::Stuck(_))
            }
        };
        let uses_it = move |at: Index| self.uses(at).is_some_and(|uses| uses.contains(&step));
        indices(self).filter(move |at| uses_it(*at) && is_held_up(*at))
    }
}

impl Transition<'_> {
    /// Replaces the output of a step, and retries the branches that it has held up.
    pub(crate) fn correct_output(
        &mut self,
        known: &Known,
        request: RequestId,
        step: Index,
        (output, reason): (JsonText, String),
    ) {
        if self.live.activity(step).is_called() {
            return self.answer(request, Answer::CallUnderWay);
        }
        if let Some(voting) = &mut self.live.voting {
            voting.branches[usize::from(step)].vote = Some(Vote::Yes(output.clone()));
        }
        let mut records = Vec::new();
        if known.signal_data(step).is_some() {
            // Otherwise a repeat of the signal would be told that it is too late.
            records.push(Record::Signalled { branch: step, data: output.clone() });
        }
        records.push(Record::Done { branch: step, output, declared: Some(reason), tried: None });
        records.iter().for_each(|record| self.out.force(record.clone()));
        self.answer(request, Answer::Taken);
        let after = known.after_records(&records);
        let mut transition = Transition { known: Some(&after), live: self.live, out: self.out };
        for branch in known.held_up_by_output(step) {
            transition.retry_with_fresh_limits(&after, branch);
        }
    }
}
