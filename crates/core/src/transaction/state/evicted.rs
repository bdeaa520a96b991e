//! The compact live state of a transaction that is evicted from memory while it waits.
//!
//! A hundred thousand transactions may wait for their services, each for minutes between two calls,
//! and a million for a signal, for a time or in a backlog. The saved state can be read from the log
//! again, so only the facts that no record holds are kept, and restoring them gives exactly the
//! live state from before.

use alloc::{boxed::Box, string::String, vec::Vec};

use crate::{
    id::RequestId,
    transaction::{
        AckWhen, Activity, CallFailure, Index, Known, Live, Progress, QueuedFor, Saved, Voting,
    },
};

/// The part of the live state that the records do not restore. It is as small as possible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evicted {
    /// Whether the run is still to be held, and still open; absent after the decision.
    caller_flags: Option<CallerFlags>,
    /// The number of branches, with those that [`UnrecordedState::progress`] omits.
    branches: Index,
    /// Takes the place of [`UnrecordedState::progress`], if that loses nothing.
    inline: Option<InlineProgress>,
    /// Absent if the records say everything.
    unrecorded: Option<Box<UnrecordedState>>,
}

/// The progress of a run in which only one branch has any, and no call of it has failed. Most runs
/// of a backlog are such, and need no allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct InlineProgress {
    branch: Index,
    queued: Option<QueuedFor>,
    is_begun: bool,
    may_be_done: bool,
    may_be_late: bool,
}

impl InlineProgress {
    /// `None` if the progress does not fit this form. `progress` must have no trailing defaults.
    fn of(progress: &[Progress]) -> Option<Self> {
        let (last, others) = progress.split_last()?;
        let Progress { queued, is_begun, may_be_done, may_be_late, .. } = *last;
        let branch = others.len().try_into().ok()?;
        let inline = Self { branch, queued, is_begun, may_be_done, may_be_late };
        let is_alone = others.iter().all(|other| *other == Progress::default());
        (is_alone && inline.restore() == *last).then_some(inline)
    }

    fn restore(self) -> Progress {
        let Self { queued, is_begun, may_be_done, may_be_late, .. } = self;
        let activity = Activity::Waiting;
        Progress { activity, queued, is_begun, may_be_done, may_be_late, ..Progress::default() }
    }
}

/// The progress of the calls, and the waiting callers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct UnrecordedState {
    /// Trailing defaults are omitted.
    progress: Box<[Progress]>,
    waiters: Box<[(RequestId, AckWhen)]>,
    rare: Option<Box<RareState>>,
}

/// What the caller of an undecided run has requested so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CallerFlags {
    hold: bool,
    open: bool,
}

/// Data that few transactions have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct RareState {
    adders: Box<[(RequestId, Index)]>,
    asks: u32,
    ask_answer: Option<String>,
    unwritten_failures: Box<[CallFailure]>,
}

impl Evicted {
    /// `None` if the transaction must stay in memory: because it has no records, because it has
    /// votes or ballots that are not recorded, because a branch is about to answer, or because it
    /// is held and its caller is about to decide.
    pub(crate) fn of(saved: &Saved, live: &Live) -> Option<Self> {
        let Live { voting, lead, waiters, adders, progress, asks, ask_answer, unwritten_failures } =
            live;
        let known = saved.known.as_ref().filter(|_| lead.is_none())?;
        if progress.iter().any(|branch| branch.activity.is_called() || branch.is_checked) {
            return None;
        }
        let begun = progress.iter().rposition(|branch| *branch != Progress::default());
        let begun = begun.map_or(0, |last| last + 1);
        let caller_flags = match voting {
            None => None,
            Some(voting) if voting.is_held() => return None,
            Some(voting) => {
                let caller_flags = CallerFlags { hold: voting.hold, open: voting.open };
                let is_recorded = caller_flags.voting(known).as_ref() == Some(voting);
                is_recorded.then_some(Some(caller_flags))?
            }
        };
        let rare = RareState {
            adders: adders.as_slice().into(),
            asks: *asks,
            ask_answer: ask_answer.clone(),
            unwritten_failures: unwritten_failures.as_slice().into(),
        };
        let inline = InlineProgress::of(&progress[..begun]);
        let unrecorded = UnrecordedState {
            progress: if inline.is_some() { Box::default() } else { progress[..begun].into() },
            waiters: waiters.as_slice().into(),
            rare: (rare != RareState::default()).then(|| Box::new(rare)),
        };
        let unrecorded = (unrecorded != UnrecordedState::default()).then(|| Box::new(unrecorded));
        Some(Self { caller_flags, branches: progress.len().try_into().ok()?, inline, unrecorded })
    }

    pub(crate) fn restore(self, saved: &Saved) -> Live {
        let known = saved.known.as_ref();
        let unrecorded = self.unrecorded.map(|unrecorded| *unrecorded).unwrap_or_default();
        let rare = unrecorded.rare.map(|rare| *rare).unwrap_or_default();
        let mut progress = Vec::from(unrecorded.progress);
        progress.resize(self.branches.into(), Progress::default());
        if let Some(inline) = self.inline {
            progress[usize::from(inline.branch)] = inline.restore();
        }
        Live {
            voting: self.caller_flags.and_then(|caller_flags| caller_flags.voting(known?)),
            lead: None,
            waiters: unrecorded.waiters.into(),
            adders: rare.adders.into(),
            progress,
            asks: rare.asks,
            ask_answer: rare.ask_answer,
            unwritten_failures: rare.unwritten_failures.into(),
        }
    }
}

impl CallerFlags {
    /// The run, restored from its records.
    fn voting(self, known: &Known) -> Option<Voting> {
        let recorded = Voting::from_records(known, known.plan.as_ref()?);
        Some(Voting { hold: self.hold, open: self.open, ..recorded })
    }
}
