//! The last failure of each call, which outlasts the call's success and the end of the run.
//!
//! Failures are only shown to users. They change no limit, timer or effect, so their records are
//! lazy. A call that keeps failing is recorded ever more rarely: once a second for a day makes
//! about 50 records. The rest is written when a branch or the run comes to a result, so only a
//! crash loses anything: less than a fifth of a count, or the attempts since the run got stuck.

use alloc::{boxed::Box, string::String, sync::Arc, vec::Vec};

use serde::{Deserialize, Serialize};

use crate::{
    id::RunId,
    plan::Verb,
    transaction::{Index, Known, Live, NextTry, Record, transition::Transition},
};

/// Up to this count, every failure of a call is recorded.
const ALWAYS_RECORDED: u32 = 8;
const TEXT_BYTES_MAX: usize = 4_000;
const NAME_BYTES_MAX: usize = 256;
/// Replaces an empty text, which in a record stands for the text before it.
const NO_TEXT: &str = "the call failed without a message";

/// The last failure of one call of a branch. The items of a branch share it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CallFailure {
    /// The index of the branch in its transaction.
    pub branch: Index,
    /// The purpose of the call.
    pub verb: Verb,
    /// How many attempts of the call have failed, with this one.
    pub count: u32,
    /// When it failed, in ms since 1970.
    pub at_ms: u64,
    /// The message, and the stack if there is one. In a record it is empty if it has not changed
    /// since the call's last record.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub text: Arc<str>,
    /// The worker that ran the attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
    /// The name of the application's function that ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
}

/// The saved state that only a run with a failure, or an operator's repair, has.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct FailuresAndRestart {
    /// In the order of their branches and verbs.
    failures: Vec<CallFailure>,
    pub(crate) next_try: Option<NextTry>,
    /// Whether it was cancelled after it had aborted.
    pub(crate) is_cancelled: bool,
    pub(crate) is_erased: bool,
    /// How often its deadline was moved, and how far in all.
    pub(crate) extensions: u32,
    pub(crate) extended_ms: u64,
}

impl CallFailure {
    /// Identifies the call that has failed.
    fn call(&self) -> (Index, Verb) {
        (self.branch, self.verb)
    }

    fn limit_texts(&mut self) {
        if self.text.is_empty() {
            self.text = NO_TEXT.into();
        } else if self.text.len() > TEXT_BYTES_MAX {
            self.text = self.text[..self.text.floor_char_boundary(TEXT_BYTES_MAX)].into();
        }
        for name in self.worker.iter_mut().chain(&mut self.function) {
            name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
        }
    }

    /// Replaces the earlier failure of the same call.
    fn merge_into(mut self, failures: &mut Vec<Self>) {
        match failures.binary_search_by_key(&self.call(), Self::call) {
            Ok(at) => {
                if self.text.is_empty() {
                    self.text = Arc::clone(&failures[at].text);
                }
                failures[at] = self;
            }
            Err(at) => failures.insert(at, self),
        }
    }
}

impl Known {
    /// The word in the summary of a run of which a call has ever failed.
    pub const FAILED: &str = "!failed";

    /// The last failure of each call that has failed, in the order of their branches and verbs.
    pub fn failures(&self, live: &Live) -> Vec<CallFailure> {
        let mut failures = self.recorded_failures().to_vec();
        for failure in &live.unwritten_failures {
            failure.clone().merge_into(&mut failures);
        }
        failures
    }

    pub(crate) fn recorded_failures(&self) -> &[CallFailure] {
        self.failures_and_restart
            .as_ref()
            .map_or(&[], |failures_and_restart| &failures_and_restart.failures)
    }

    pub(crate) fn failures_and_restart_mut(&mut self) -> &mut FailuresAndRestart {
        Arc::make_mut(self.failures_and_restart.get_or_insert_default())
    }

    pub(crate) fn apply_failure(&mut self, failure: &CallFailure) {
        failure.clone().merge_into(&mut self.failures_and_restart_mut().failures);
    }
}

impl Transition<'_> {
    /// Counts a failed attempt, and records it now or keeps it for a later record.
    pub(crate) fn on_attempt_failed(&mut self, run: RunId, mut failure: Box<CallFailure>) {
        let Some(known) = self.known.filter(|known| known.run == run && !known.finished) else {
            return;
        };
        if known.plan.is_none() || usize::from(failure.branch) >= known.branches.len() {
            return;
        }
        let call = failure.call();
        let recorded = known.recorded_failures().iter().find(|other| other.call() == call);
        let unwritten = self.live.unwritten_failures.extract_if(.., |it| it.call() == call).next();
        let previous = unwritten.as_ref().or(recorded);
        failure.count = previous.map_or(0, |previous| previous.count).saturating_add(1);
        if failure.function.is_none() {
            failure.function = previous.and_then(|previous| previous.function.clone());
        }
        failure.limit_texts();
        if recorded.is_some_and(|recorded| recorded.text == failure.text) {
            failure.text = Arc::default();
        }
        let recorded_count = recorded.map_or(0, |recorded| recorded.count);
        let has_grown = failure.count - recorded_count >= recorded_count.div_ceil(4);
        // A record moves its run to the top of the list, so a program that pages through the stuck
        // runs in that order would miss it.
        let keeps_its_place = recorded.is_some() && known.is_stuck();
        if !keeps_its_place && (failure.count <= ALWAYS_RECORDED || has_grown) {
            self.out.note(Record::Failed { failure });
        } else {
            self.live.unwritten_failures.push(*failure);
        }
    }

    /// Records the unwritten failures ahead of the step's own records, which begin at `first`.
    pub(crate) fn save_failures(&mut self, first: usize) {
        for failure in core::mem::take(&mut self.live.unwritten_failures).into_iter().rev() {
            self.out.note_at(first, Record::Failed { failure: Box::new(failure) });
        }
    }

    /// Records the unwritten failures if this step records a result. After a result, no further
    /// failure may come to cause a record, and the run may leave memory.
    pub(crate) fn save_failures_with_result(&mut self, first: usize) {
        if !self.live.unwritten_failures.is_empty()
            && self.out.records()[first..].iter().any(is_result)
        {
            self.save_failures(first);
        }
    }
}

fn is_result(record: &Record) -> bool {
    matches!(
        record,
        Record::Done { .. }
            | Record::Refused { .. }
            | Record::Decided { .. }
            | Record::Applied { .. }
            | Record::Stuck { .. }
            | Record::Paused { .. }
            | Record::Resolved { .. }
            | Record::Waiting { .. }
            | Record::Skipped { .. }
            | Record::Finished
    )
}
