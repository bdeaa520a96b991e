//! Remembers the latest calls to the branches of each unfinished run, with their durations and
//! errors. The log does not record every attempt, so without this list a timeline could not show
//! why a step is being retried. The list is only for display, and is forgotten with the run and
//! with the process. The code that calls participants adds to it, and each run has its own short
//! list.

use std::{num::NonZeroU32, time::Duration};

use handfast_core::{plan::Verb, transaction::Index};

/// Most attempts that are kept for one run; older ones are forgotten.
const ATTEMPTS_MAX: usize = 32;
/// The limit while more than `MANY_OPEN_RUNS` runs are open, since memory counts then.
const ATTEMPTS_MAX_UNDER_LOAD: usize = 1;
const MANY_OPEN_RUNS: usize = 4_096;
/// Longest answer that is kept, in bytes.
const ANSWER_BYTES_MAX: usize = 200;

/// One call to a participant, and its result once that has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// The position of the branch in its transaction.
    pub(crate) branch: Index,
    /// The kind of call.
    pub(crate) call: CallKind,
    /// When the call was made, in ms since 1970.
    pub(crate) at_ms: u64,
    /// One more than the milliseconds until the answer; `None` until there is one.
    took: Option<NonZeroU32>,
    /// The HTTP status of an answer that was no success; 0 if there is none.
    status: u16,
    /// Why it did not succeed, shortened; `None` if it did.
    pub(crate) answer: Option<Box<str>>,
}

impl Attempt {
    /// The time until the answer, in ms; `None` until there is one.
    pub(crate) fn took_ms(&self) -> Option<u64> {
        self.took.map(|took| u64::from(took.get() - 1))
    }
}

/// The attempts of one run, oldest first.
#[derive(Default)]
pub(crate) struct Attempts(Box<[Attempt]>);

impl Attempts {
    /// Notes that a call was made. `open` is the number of open runs.
    pub(crate) fn asked(&mut self, branch: Index, call: CallKind, open: usize, at_ms: u64) {
        let most = if open > MANY_OPEN_RUNS { ATTEMPTS_MAX_UNDER_LOAD } else { ATTEMPTS_MAX };
        let mut all = std::mem::take(&mut self.0).into_vec();
        all.drain(..(all.len() + 1).saturating_sub(most));
        // A vector would reserve room for four.
        all.reserve_exact(1);
        all.push(Attempt { branch, call, at_ms, took: None, status: 0, answer: None });
        self.0 = all.into();
    }

    /// Notes the answer to the last unanswered call of this kind. `fault` says why it did not
    /// succeed, if it did not.
    pub(crate) fn answered(
        &mut self,
        branch: Index,
        call: CallKind,
        took: Duration,
        fault: Option<&str>,
    ) {
        let is_open =
            |one: &&mut Attempt| one.branch == branch && one.call == call && one.took.is_none();
        if let Some(attempt) = self.0.iter_mut().rev().find(is_open) {
            let ms = u32::try_from(took.as_millis()).unwrap_or(u32::MAX);
            attempt.took = NonZeroU32::new(ms.saturating_add(1));
            attempt.answer = fault.map(shortened);
        }
    }

    /// Notes the HTTP status of the last attempt of a branch.
    pub(crate) fn note_status(&mut self, branch: Index, status: u16) {
        if let Some(attempt) = self.0.iter_mut().rfind(|one| one.branch == branch) {
            attempt.status = status;
        }
    }

    /// The kind and the HTTP status of the last answered attempt of a branch, if that has failed.
    pub(crate) fn last_status(&self, branch: Index) -> Option<(CallKind, u16)> {
        let last = self.0.iter().rfind(|one| one.branch == branch && one.took.is_some())?;
        (last.status > 0).then_some((last.call, last.status))
    }

    pub(crate) fn all(&self) -> Vec<Attempt> {
        self.0.to_vec()
    }
}

fn shortened(text: &str) -> Box<str> {
    text[..text.floor_char_boundary(ANSWER_BYTES_MAX)].into()
}

/// A kind of call to a participant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// Asks a branch to prepare and vote.
    Prepare,
    /// Runs a branch's work and leaves it open, without preparing it.
    Hold,
    /// Tells a branch to commit.
    Commit,
    /// Tells a branch to roll back.
    Abort,
    /// Does a step.
    Do,
    /// Compensates a step.
    Undo,
    /// Makes a delivery.
    Deliver,
    /// Makes a reservation.
    Try,
    /// Confirms a reservation.
    Confirm,
    /// Cancels a reservation.
    Cancel,
    /// Asks whether the caller's local transaction has committed.
    Ask,
    /// Only in timelines. Metrics count it as a do.
    Poll,
}

impl CallKind {
    /// Calls to databases and shards.
    pub(crate) const PREPARING: [Self; 4] = [Self::Prepare, Self::Hold, Self::Commit, Self::Abort];
    /// Calls to databases that run SQL steps.
    pub(crate) const SQL_STEPS: [Self; 3] = [Self::Do, Self::Undo, Self::Deliver];
    /// Calls to services.
    pub(crate) const CALLED: [Self; 7] =
        [Self::Do, Self::Undo, Self::Deliver, Self::Try, Self::Confirm, Self::Cancel, Self::Ask];

    /// Its name in metrics, in timelines and at stop points.
    pub fn name(self) -> &'static str {
        match self {
            Self::Prepare => "prepare",
            Self::Hold => "hold",
            Self::Commit => "commit",
            Self::Abort => "abort",
            Self::Do => "do",
            Self::Undo => "undo",
            Self::Deliver => "deliver",
            Self::Try => "try",
            Self::Confirm => "confirm",
            Self::Cancel => "cancel",
            Self::Ask => "ask",
            Self::Poll => "poll",
        }
    }
}

impl From<Verb> for CallKind {
    fn from(verb: Verb) -> Self {
        match verb {
            Verb::Do => Self::Do,
            Verb::Undo => Self::Undo,
            Verb::Deliver => Self::Deliver,
            Verb::Try => Self::Try,
            Verb::Confirm => Self::Confirm,
            Verb::Cancel => Self::Cancel,
            Verb::Ask => Self::Ask,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_attempts_are_remembered_with_their_answers() {
        let mut attempts = Attempts::default();
        for branch in 0..=ATTEMPTS_MAX as u8 {
            attempts.asked(branch, CallKind::Do, 1, 0);
        }
        let long = "é".repeat(ANSWER_BYTES_MAX);
        attempts.answered(1, CallKind::Do, Duration::from_millis(7), Some(&long));
        attempts.answered(1, CallKind::Do, Duration::from_millis(9), None);
        attempts.answered(2, CallKind::Undo, Duration::ZERO, None);
        let all = attempts.all();
        assert_eq!((all.len(), all[0].branch, all[0].took_ms()), (ATTEMPTS_MAX, 1, Some(7)));
        assert_eq!(all[0].answer.as_deref(), Some(&long[..ANSWER_BYTES_MAX]));
        assert_eq!((all[1].branch, all[1].took_ms()), (2, None));
    }

    #[test]
    fn of_many_runs_less_is_remembered() {
        let mut attempts = Attempts::default();
        for branch in 0..ATTEMPTS_MAX as u8 {
            attempts.asked(branch, CallKind::Do, MANY_OPEN_RUNS, 0);
        }
        attempts.asked(99, CallKind::Do, MANY_OPEN_RUNS + 1, 0);
        let branches: Vec<_> = attempts.all().iter().map(|attempt| attempt.branch).collect();
        assert_eq!(branches, [99]);
    }

    #[test]
    fn an_attempt_takes_little_memory() {
        assert!(size_of::<Attempt>() <= 32, "{}", size_of::<Attempt>());
    }
}
