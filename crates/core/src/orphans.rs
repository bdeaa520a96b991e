//! The search for orphans: branches of this cluster that are prepared at a participant, though no
//! run will finish them. An orphan ends as the log says. If the log says nothing, it is rolled
//! back: presumed abort.
//!
//! The search looks four times, and the order makes it safe (after Citus' transaction recovery):
//! first at the prepared branches (P), then at the active runs (A) and the decisions (T), then at
//! the branches that are still prepared (Q). If A came before P, a branch that was prepared in
//! between would look like an orphan. Without Q, so would a branch that was finished in between.
//! Each look needs the result of the one before it, so the types allow no other order.
//!
//! ```text
//! Listed::new(P) ── suspects(A) ──▶ Suspects ── judge(T) ──▶ Judged ── orphans(Q) ──▶ to finish
//! ```

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use crate::id::RunId;

/// P: the prepared branches, each with its run.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Listed<B: Ord>(BTreeMap<B, RunId>);

/// The branches of P that belong to no active run.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Suspects<B: Ord> {
    branches: BTreeMap<B, RunId>,
    later: Option<B>,
}

/// The suspects that the log allows to finish, each with the decision of its run, if there is one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Judged<B: Ord, T>(BTreeMap<B, Option<T>>);

impl<B: Ord> Listed<B> {
    /// `prepared` must hold only branches of this cluster: those of others are never touched.
    pub fn new(prepared: impl IntoIterator<Item = (B, RunId)>) -> Self {
        Self(prepared.into_iter().collect())
    }

    /// Whether nothing is prepared.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The branches and their runs.
    pub fn iter(&self) -> impl Iterator<Item = (&B, RunId)> {
        self.0.iter().map(|(branch, run)| (branch, *run))
    }

    /// A: drops the branches of runs that are active in this process, before or after their
    /// decision. `last` is the newest run that this start of the node began. A later run was begun
    /// by another node, or by a later start with its decisions in another log, so its branches are
    /// no orphans.
    pub fn suspects(self, last: RunId, is_active: impl Fn(RunId) -> bool) -> Suspects<B> {
        let suspects = self.0.into_iter().filter(|(_, run)| !is_active(*run));
        let (later, branches): (BTreeMap<B, RunId>, _) = suspects.partition(|(_, run)| *run > last);
        Suspects { later: later.into_keys().next(), branches }
    }

    /// A, where several shares work at once: keeps the branches of runs that can get no first
    /// record any more, and that this searcher answers for. That is, for a share, its own runs that
    /// are not active; for the owner, those of epochs that have ended. That must be known before T
    /// is read.
    pub fn suspects_among(mut self, is_left: impl Fn(RunId) -> bool) -> Suspects<B> {
        self.0.retain(|_, run| is_left(*run));
        Suspects { later: None, branches: self.0 }
    }
}

impl<B: Ord> Suspects<B> {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.branches.is_empty()
    }

    /// A branch that this node cannot have begun, if there is one.
    pub fn later(&self) -> Option<&B> {
        self.later.as_ref()
    }

    /// The runs to look up in the log.
    pub fn runs(&self) -> BTreeSet<RunId> {
        self.branches.values().copied().collect()
    }

    /// T: adds what the log says about [`Suspects::runs`]. A run that is not in `recorded` was
    /// never recorded. `None` stands for a recorded run without a known decision: it is open after
    /// all, was pruned in between, or cannot be read and may be a commit. Its branches are left for
    /// the next search.
    pub fn judge<T: Clone>(self, recorded: &BTreeMap<RunId, Option<T>>) -> Judged<B, T> {
        let judged = self.branches.into_iter().filter_map(|(branch, run)| {
            let decided = match recorded.get(&run) {
                None => None,
                Some(told) => Some(told.clone()?),
            };
            Some((branch, decided))
        });
        Judged(judged.collect())
    }
}

impl<B: Ord, T> Judged<B, T> {
    /// Whether nothing is left to finish.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The branches, each with the decision of its run.
    pub fn iter(&self) -> impl Iterator<Item = (&B, Option<&T>)> {
        self.0.iter().map(|(branch, decided)| (branch, decided.as_ref()))
    }

    /// Q: keeps the branches that are still prepared. Each must end by the decision beside it, or
    /// be rolled back if there is none.
    pub fn orphans(self, still: &BTreeSet<B>) -> Vec<(B, Option<T>)> {
        self.0.into_iter().filter(|(branch, _)| still.contains(branch)).collect()
    }
}

impl<B: Ord, T> FromIterator<(B, Option<T>)> for Judged<B, T> {
    fn from_iter<I: IntoIterator<Item = (B, Option<T>)>>(judged: I) -> Self {
        Self(judged.into_iter().collect())
    }
}
