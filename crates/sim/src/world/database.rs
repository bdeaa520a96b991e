//! A minimal database, which also stands for a service: the states of its branches.

use super::{Branch, Cast};
use crate::sorted::SortedMap;

/// A database. Branches that it never saw are absent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Database {
    pub(super) branches: SortedMap<Branch, State>,
}

/// The state of a branch at its participant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// Unknown, or waiting for locks.
    Fresh,
    /// Its work is done and kept open, for a commit in one phase. A crash of either side ends it.
    Held,
    /// It survives every crash, and waits for the decision.
    Prepared,
    /// It wrote nothing.
    ReadOnly,
    /// Committed by its coordinator.
    Committed,
    /// It was never prepared, and never will be.
    Aborted,
    /// It was prepared, and its coordinator rolled it back.
    RolledBack,
    /// A step that is done, or a delivery that has arrived.
    Done,
    /// Somebody else finished it while it was prepared.
    Meddled {
        /// Whether by a commit.
        committed: bool,
    },
}

impl State {
    /// Whether it holds locks until the decision comes.
    pub fn is_waiting(self) -> bool {
        matches!(self, Self::Held | Self::Prepared)
    }

    /// Whether it has ended, one way or the other.
    pub fn is_ended(self) -> bool {
        !matches!(self, Self::Fresh | Self::Held | Self::Prepared | Self::Done)
    }

    /// Whether its coordinator aborted it.
    pub fn is_aborted(self) -> bool {
        matches!(self, Self::Aborted | Self::RolledBack)
    }

    /// Whether it is committed (or aborted), whoever did that.
    pub fn outcome(self) -> Option<bool> {
        match self {
            Self::Committed => Some(true),
            Self::Aborted | Self::RolledBack => Some(false),
            Self::Meddled { committed } => Some(committed),
            _ => None,
        }
    }
}

impl Database {
    pub fn state(&self, branch: Branch) -> State {
        self.branches.get(&branch).copied().unwrap_or(State::Fresh)
    }

    /// Prepares a branch, or holds its work open. A repeated call gets the first answer.
    pub fn prepare(&mut self, branch: Branch, cast: Cast, holds: bool) -> State {
        *self.branches.get_or_insert(
            branch,
            match cast {
                Cast::Yes if holds => State::Held,
                Cast::Yes => State::Prepared,
                Cast::No => State::Aborted,
                Cast::ReadOnly => State::ReadOnly,
            },
        )
    }

    /// Does a step or takes a delivery. A repeated call gets the first answer, and what was undone
    /// before it came is refused.
    pub fn act(&mut self, branch: Branch, cast: Cast) -> State {
        *self.branches.get_or_insert(
            branch,
            match cast {
                Cast::Yes | Cast::ReadOnly => State::Done,
                Cast::No => State::Aborted,
            },
        )
    }

    /// Undoes a step. With `fences`, a step that never came is refused from now on.
    pub fn undo(&mut self, branch: Branch, fences: bool) {
        match self.state(branch) {
            State::Done => _ = self.branches.insert(branch, State::RolledBack),
            State::Fresh if fences => _ = self.branches.insert(branch, State::Aborted),
            _ => {}
        }
    }

    /// Ends a branch that waits, and returns its state, which may be another one if it ended
    /// before. With `fences`, a branch that never came is refused from now on.
    pub fn end(&mut self, branch: Branch, end: State, fences: bool) -> State {
        let after = match self.state(branch) {
            State::Held if end == State::RolledBack => State::Aborted,
            State::Held | State::Prepared => end,
            State::Fresh if fences => State::Aborted,
            before => return before,
        };
        self.branches.insert(branch, after);
        after
    }

    /// Brings a rolled back branch back, as a database does that forgot the rollback in a crash.
    pub fn revive(&mut self, branch: Branch) {
        self.branches.insert(branch, State::Prepared);
    }
}
