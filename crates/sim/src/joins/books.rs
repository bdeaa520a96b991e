//! The work at the databases and receivers, and the invariants, which judge by it.

use handfast_core::transaction::Index;

use super::{Case, Party, State};
use crate::{explore::Violation, sorted::SortedMap};

const ONCE: &str = "no work is done twice";
const WHOLE: &str = "in the end all work is done, or none";
const TOLD: &str = "a reported outcome agrees with the books";

/// The names of all invariants. The last one says that all ends without the caller and the
/// services.
pub const NAMES: [&str; 4] = [ONCE, WHOLE, TOLD, Violation::SETTLES];

/// A branch's id at the resource of its party.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct BranchKey {
    pub epoch: u32,
    pub index: Index,
    pub party: Party,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Work {
    /// A session has begun.
    Open,
    /// A session is prepared.
    Prepared,
    /// A session has committed, and left its mark.
    Committed,
    /// The node has taken a delivery.
    Promised,
    /// The receiver has the delivery, and knows a repeat of it.
    Delivered,
}

/// Work that was rolled back is not in them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Books(pub SortedMap<BranchKey, Work>);

impl Books {
    pub fn with(&self, work: Work) -> impl Iterator<Item = BranchKey> {
        self.0.iter().filter(move |(_, there)| **there == work).map(|(branch, _)| *branch)
    }

    /// The party of each branch that has taken effect.
    pub fn done(&self) -> impl Iterator<Item = Party> {
        self.with(Work::Committed).chain(self.with(Work::Delivered)).map(|branch| branch.party)
    }

    pub fn has_prepared(&self) -> bool {
        self.with(Work::Prepared).next().is_some()
    }

    /// Prepares a branch if it is a session. Fails if an abort has come first.
    pub fn prepare(&mut self, branch: BranchKey) -> bool {
        let Some(work) = self.0.get_mut(&branch) else { return false };
        if *work == Work::Open {
            *work = Work::Prepared;
        }
        true
    }

    /// Commits a prepared session, or sends a delivery. Returns whether the branch is done.
    pub fn commit(&mut self, branch: BranchKey) -> bool {
        let Some(work) = self.0.get_mut(&branch) else { return false };
        *work = match *work {
            Work::Open => return false,
            Work::Prepared | Work::Committed => Work::Committed,
            Work::Promised | Work::Delivered => Work::Delivered,
        };
        true
    }

    pub fn roll_back(&mut self, branch: BranchKey) {
        if matches!(self.0.get(&branch), Some(Work::Open | Work::Prepared)) {
            self.0.remove(&branch);
        }
    }
}

pub(super) fn check(case: &Case, state: &State, is_settled: bool) -> Result<(), Violation> {
    let count = |party| state.books.done().filter(|done| *done == party).count();
    let counts: Vec<_> = (0..).take(case.parts.len()).map(count).collect();
    let is_any_done = counts.contains(&1);
    let reported = [state.caller.told, state.node.outcome()];
    let broken = if counts.iter().any(|count| *count > 1) {
        ONCE
    } else if is_settled && is_any_done && counts.contains(&0) {
        WHOLE
    } else if is_any_done && reported.contains(&Some(false))
        || is_settled && !is_any_done && reported.contains(&Some(true))
    {
        TOLD
    } else {
        return Ok(());
    };
    Err(Violation::new(broken, format!("{:?}; reported: {reported:?}", state.books)))
}
