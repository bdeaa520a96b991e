//! The state of an evicted transaction. A hundred thousand transactions may wait for their
//! services, each of them for minutes between two calls, and a million for a signal or a time.

use alloc::{boxed::Box, string::String, vec::Vec};

use super::{
    live::{Live, Progress, Voting},
    messages::{AckWhen, Index},
    state::{Known, Saved},
};
use crate::id::RequestId;

/// The part of the live state that the records do not restore. It is as small as possible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Evicted {
    /// Absent after the decision.
    said: Option<Said>,
    /// The number of branches, with those that [`Busy::progress`] omits.
    branches: Index,
    /// Absent if the records say everything.
    busy: Option<Box<Busy>>,
}

/// Tries and callers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Busy {
    /// Trailing defaults are omitted.
    progress: Box<[Progress]>,
    waiters: Box<[(RequestId, AckWhen)]>,
    rare: Option<Box<Rare>>,
}

/// What the caller of an undecided run has requested so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Said {
    hold: bool,
    open: bool,
}

/// Data that few transactions have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Rare {
    adders: Box<[(RequestId, Index)]>,
    asks: u32,
    ask_answer: Option<String>,
}

impl Evicted {
    /// `None` if the transaction must stay in memory: because it has no records, because it has
    /// votes or ballots that are not recorded, because a branch is about to answer, or because it
    /// is held and its caller is about to decide.
    pub(super) fn of(saved: &Saved, live: &Live) -> Option<Self> {
        let Live { voting, lead, waiters, adders, progress, asks, ask_answer } = live;
        let known = saved.known.as_ref().filter(|_| lead.is_none())?;
        if progress.iter().any(|branch| branch.activity.is_called() || branch.is_checked) {
            return None;
        }
        let begun = progress.iter().rposition(|branch| *branch != Progress::default());
        let begun = begun.map_or(0, |last| last + 1);
        let said = match voting {
            None => None,
            Some(voting) if voting.is_held() => return None,
            Some(voting) => {
                let said = Said { hold: voting.hold, open: voting.open };
                let is_recorded = said.voting(known).as_ref() == Some(voting);
                is_recorded.then_some(Some(said))?
            }
        };
        let (asks, ask_answer) = (*asks, ask_answer.clone());
        let rare = Rare { adders: adders.as_slice().into(), asks, ask_answer };
        let busy = Busy {
            progress: progress[..begun].into(),
            waiters: waiters.as_slice().into(),
            rare: (rare != Rare::default()).then(|| Box::new(rare)),
        };
        let busy = (busy != Busy::default()).then(|| Box::new(busy));
        Some(Self { said, branches: progress.len().try_into().ok()?, busy })
    }

    pub(super) fn restore(self, saved: &Saved) -> Live {
        let known = saved.known.as_ref();
        let busy = self.busy.map(|busy| *busy).unwrap_or_default();
        let rare = busy.rare.map(|rare| *rare).unwrap_or_default();
        let mut progress = Vec::from(busy.progress);
        progress.resize(self.branches.into(), Progress::default());
        Live {
            voting: self.said.and_then(|said| said.voting(known?)),
            lead: None,
            waiters: busy.waiters.into(),
            adders: rare.adders.into(),
            progress,
            asks: rare.asks,
            ask_answer: rare.ask_answer,
        }
    }
}

impl Said {
    /// The run, restored from its records.
    fn voting(self, known: &Known) -> Option<Voting> {
        let recorded = Voting::resumed(known, known.plan.as_ref()?);
        Some(Voting { hold: self.hold, open: self.open, ..recorded })
    }
}
