//! What all clones of an open transaction know about the work in it.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::wire::Branch;

tokio::task_local! {
    /// The savepoints around the running future, the innermost last.
    static SAVEPOINTS: Vec<HeldBranches>;
}

/// The branches that were added inside one savepoint, and wait for its end.
#[derive(Clone)]
struct HeldBranches {
    gid: String,
    branches: Arc<Mutex<Vec<Branch>>>,
}

/// Work that must be confirmed before the transaction may commit.
#[derive(Clone, PartialEq)]
pub(crate) enum Unconfirmed {
    /// The request that adds a branch. Repeating the same request can confirm it.
    Addition(Bytes),
    /// A savepoint, by its number.
    Savepoint(u64),
}

/// Work is noted before it starts, so that a dropped future counts like an error.
#[derive(Default)]
pub(crate) struct Progress {
    unconfirmed: Vec<Unconfirmed>,
    savepoints: u64,
    /// Whether a prepare has failed with a serialization failure or a deadlock.
    pub has_conflict: bool,
}

impl Progress {
    pub fn start(&mut self, work: &Unconfirmed) {
        if !self.unconfirmed.contains(work) {
            self.unconfirmed.push(work.clone());
        }
    }

    /// Returns a number that no other savepoint of the transaction has.
    pub fn start_savepoint(&mut self) -> u64 {
        self.savepoints += 1;
        self.start(&Unconfirmed::Savepoint(self.savepoints));
        self.savepoints
    }

    pub fn confirm(&mut self, work: &Unconfirmed) {
        self.unconfirmed.retain(|other| other != work);
    }

    pub fn is_complete(&self) -> bool {
        self.unconfirmed.is_empty()
    }
}

/// Runs `future`, and returns the branches that it has [held](hold) for the transaction `gid`.
pub(crate) async fn holding<F: Future>(gid: &str, future: F) -> (F::Output, Vec<Branch>) {
    let held = HeldBranches { gid: gid.into(), branches: Arc::default() };
    let mut savepoints = SAVEPOINTS.try_with(Vec::clone).unwrap_or_default();
    savepoints.push(held.clone());
    let output = SAVEPOINTS.scope(savepoints, future).await;
    let branches = std::mem::take(&mut *held.branches.lock());
    (output, branches)
}

/// Keeps the branch for the end of the innermost savepoint. False if there is no savepoint.
pub(super) fn hold(gid: &str, branch: &Branch) -> bool {
    let hold = |savepoints: &Vec<HeldBranches>| {
        let innermost = savepoints.iter().rfind(|held| held.gid == gid);
        innermost.map(|held| held.branches.lock().push(branch.clone())).is_some()
    };
    SAVEPOINTS.try_with(hold).unwrap_or(false)
}
