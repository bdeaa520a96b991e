//! Signals that a run has recorded, and will not use. A signal may be a payment, and its sender was
//! told that it counts.
//!
//! | the signal | it is unused if |
//! |---|---|
//! | was taken by a wait | the run has aborted, and a wait for that signal has an undo |
//! | is the output with which an operator has resolved a wait | the same |
//! | was only kept | no wait has taken it by the decision |
//!
//! After the decision, the wait *hands it over*: the driver gives it a transaction of its own. For
//! the run that takes the place of a step's undo, so it is retried, and comes before `Finished`.

use alloc::vec::Vec;

use crate::{
    rules::Rules,
    transaction::{Index, Known, Voted, indices, state::history::null_output},
    vote::JsonText,
};

/// A signal that a wait has recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordedSignal<'a> {
    /// The signal's name.
    pub name: &'a str,
    /// Its data as JSON.
    pub data: &'a str,
    /// Whether any wait has ended with it.
    pub is_taken: bool,
    /// Whether an operator has given it, as the output of a wait that got no signal.
    pub is_declared: bool,
}

impl Known {
    /// The signals that a wait has taken or kept, also one that has turned out to be too late.
    pub fn recorded_signals(&self, wait: Index) -> impl Iterator<Item = RecordedSignal<'_>> {
        let values = self.history(wait).into_iter().flat_map(|it| [&it.late_signal, &it.signal]);
        let sent = values.flatten().filter_map(move |value| {
            let (name, data) = self.split_signal_value(wait, value)?;
            let is_taken = indices(self).any(|at| self.taken_signal(at) == Some((name, data)));
            Some(RecordedSignal { name, data, is_taken, is_declared: false })
        });
        sent.chain(self.declared_signal(wait))
    }

    /// What an operator has given in place of a wait's signal. Its data may be null.
    pub fn declared_signal(&self, wait: Index) -> Option<RecordedSignal<'_>> {
        let (rules, recorded) = (self.rules(wait)?, &self.branches[usize::from(wait)]);
        let lacks_signal = self.signal_data(wait).is_none() && self.skipped(wait).is_none();
        // For a wait that may continue, null stands for its timeout.
        let has_timed_out = || rules.continues && recorded.proof == null_output();
        if recorded.vote != Voted::Yes || !lacks_signal || has_timed_out() {
            return None;
        }
        let first_name = rules.signal_names().first()?;
        let (name, data) =
            self.split_signal_value(wait, &recorded.proof).unwrap_or((first_name, "null"));
        Some(RecordedSignal { name, data, is_taken: true, is_declared: true })
    }

    /// The signals that a wait has to hand over.
    pub fn unused_signals(&self, wait: Index) -> Vec<RecordedSignal<'_>> {
        let Some(plan) = self.plan.as_ref().filter(|_| self.decision.is_some()) else {
            return Vec::new();
        };
        let is_unused = |signal: &RecordedSignal<'_>| {
            let has_undo =
                self.rules_of_signal(signal.name).any(|(_, it)| it.signal_undo.is_some());
            match signal.is_taken {
                true => self.is_aborted() && (has_undo || plan.terms.unused_signal.is_some()),
                false => has_undo || !self.drops_unused(signal.name),
            }
        };
        // Later waits keep a copy. Their turn comes before the undos of the steps in between.
        let is_own = |signal: &RecordedSignal<'_>| {
            let takers = indices(self)
                .filter(|at| self.taken_signal(*at) == Some((signal.name, signal.data)));
            let first = takers.min_by_key(|at| plan.branches[usize::from(*at)].after.len());
            signal.is_declared || first.is_none_or(|first| first == wait)
        };
        self.recorded_signals(wait).filter(is_unused).filter(is_own).collect()
    }

    /// The waits that a signal ends. An `id`, `undo` or `unused` of one of them holds for all.
    pub fn rules_of_signal<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = (Index, &'a Rules)> {
        let all = self.plan.iter().flat_map(|plan| &plan.terms.rules);
        let waits = all.filter(move |(_, rules)| rules.signal_names().iter().any(|it| it == name));
        waits.map(|(at, rules)| (*at, rules))
    }

    /// Whether signals of this name have `unused: drop`.
    pub fn drops_unused(&self, name: &str) -> bool {
        self.rules_of_signal(name).any(|(_, rules)| rules.drops_unused)
    }

    /// The name and the data of the signal with which a wait has ended.
    fn taken_signal(&self, wait: Index) -> Option<(&str, &str)> {
        let is_done = self.branches[usize::from(wait)].vote == Voted::Yes;
        let value: &JsonText = self.signal_data(wait).filter(|_| is_done)?;
        self.split_signal_value(wait, value)
    }
}
