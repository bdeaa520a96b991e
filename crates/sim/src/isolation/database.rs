//! A database that keeps no lock of a plain read, as no server can be trusted to after the prepare.
//!
//! Its commits are numbered. A read, and a snapshot, is the number of commits that it has seen.

use handfast_core::gate::Key;

use crate::sorted::SortedMap;

/// The statements of a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Op {
    /// Locks, reads and changes a row.
    Update(usize),
    /// Adds a row.
    Insert,
    /// Reads a row.
    Select(usize),
    /// Reads by a predicate that every row matches, also a new one.
    Count,
    /// Checks a rule by a predicate, and adds a row.
    CountAndInsert,
}

impl Op {
    pub fn writes(self) -> bool {
        !matches!(self, Self::Select(_) | Self::Count)
    }

    /// Whether its result depends on `other`.
    pub fn reads(self, other: Self) -> bool {
        match self {
            Self::Update(row) | Self::Select(row) => other == Self::Update(row),
            Self::Count | Self::CountAndInsert => other.writes(),
            Self::Insert => false,
        }
    }
}

/// What is asked of a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    Prepare { one_phase: bool },
    Commit { one_phase: bool },
    Abort,
}

/// The result of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Said {
    Yes,
    ReadOnly,
    /// Another branch has the row's lock.
    Locked,
    Finished,
    RolledBack,
    /// The call's time is over, or its connection broke.
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It waits for its one-phase commit, and ends with its connection.
    Open,
    Prepared,
    ReadOnly,
    /// It is the commit with this number, from 0.
    Committed(usize),
    RolledBack,
}

pub(super) struct Branch {
    pub transaction: usize,
    pub op: Op,
    /// The number of commits that its statements saw.
    pub saw: usize,
    pub stage: Stage,
}

impl Branch {
    pub fn is_pending(&self) -> bool {
        matches!(self.stage, Stage::Open | Stage::Prepared)
    }
}

#[derive(Default)]
pub(super) struct Database {
    pub branches: SortedMap<Key, Branch>,
    pub commits: usize,
    pub down_until_ms: u64,
}

impl Database {
    pub fn call(&mut self, key: Key, transaction: usize, op: Op, verb: Verb) -> Said {
        let saw = self.commits;
        let new = |stage| Branch { transaction, op, saw, stage };
        match verb {
            // Its abort has overtaken it.
            Verb::Prepare { .. } if self.branches.contains_key(&key) => Said::RolledBack,
            Verb::Prepare { .. } if self.is_locked(op) => Said::Locked,
            Verb::Prepare { one_phase } => {
                let (stage, said) = match (op.writes(), one_phase) {
                    (false, _) => (Stage::ReadOnly, Said::ReadOnly),
                    (true, false) => (Stage::Prepared, Said::Yes),
                    (true, true) => (Stage::Open, Said::Yes),
                };
                self.branches.insert(key, new(stage));
                said
            }
            Verb::Commit { .. } => match self.branches.get_mut(&key) {
                Some(branch) if branch.is_pending() => {
                    branch.stage = Stage::Committed(self.commits);
                    self.commits += 1;
                    Said::Finished
                }
                Some(Branch { stage: Stage::Committed(_), .. }) => Said::Finished,
                _ => Said::RolledBack,
            },
            Verb::Abort => {
                self.branches.insert(key, new(Stage::RolledBack));
                Said::Finished
            }
        }
    }

    fn is_locked(&self, op: Op) -> bool {
        matches!(op, Op::Update(_))
            && self.branches.values().any(|other| other.is_pending() && other.op == op)
    }

    /// Rolls back the pending branches that are `chosen`.
    pub fn roll_back(&mut self, mut chosen: impl FnMut(Key, &Branch) -> bool) {
        for (key, branch) in self.branches.iter_mut() {
            if branch.is_pending() && chosen(*key, branch) {
                branch.stage = Stage::RolledBack;
            }
        }
    }
}
