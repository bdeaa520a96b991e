//! The queued runs of one coordinator that lack only their locks, in a line for each set of locks.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use handfast_core::key_line::PlacedRun;
use tokio::sync::Notify;

/// The sorted names of the locks that the runs of one line need.
pub(super) type LockNames = Arc<[Arc<str>]>;

/// Bounded by `waiting_max`. Only the task of a line removes it, so each line has exactly one.
#[derive(Default)]
pub(super) struct LockLines {
    by_locks: HashMap<LockNames, LockLine>,
}

#[derive(Default)]
struct LockLine {
    runs: BTreeSet<PlacedRun>,
    /// Wakes the line's task.
    changed: Arc<Notify>,
    /// Whether a later run at another node waits for this line.
    is_awaited: bool,
}

/// A line that needs its task.
pub(super) struct NewLockLine {
    pub(super) locks: LockNames,
    pub(super) changed: Arc<Notify>,
}

impl LockLines {
    pub(super) fn len(&self) -> usize {
        self.by_locks.len()
    }

    pub(super) fn join(&mut self, locks: LockNames, run: PlacedRun) -> Option<NewLockLine> {
        let is_new = !self.by_locks.contains_key(&locks);
        let line = self.by_locks.entry(Arc::clone(&locks)).or_default();
        if !is_new && line.runs.first().is_none_or(|first| run <= *first) {
            line.changed.notify_one();
        }
        line.runs.insert(run);
        is_new.then(|| NewLockLine { locks, changed: Arc::clone(&line.changed) })
    }

    pub(super) fn remove(&mut self, locks: &LockNames, run: &PlacedRun) {
        let Some(line) = self.by_locks.get_mut(locks) else { return };
        if line.runs.first() == Some(run) {
            line.changed.notify_one();
        }
        line.runs.remove(run);
    }

    /// Keeps only the runs with these gids.
    pub(super) fn retain(&mut self, stays: impl Fn(&str) -> bool) {
        for line in self.by_locks.values_mut() {
            if line.runs.first().is_some_and(|first| !stays(&first.gid)) {
                line.changed.notify_one();
            }
            line.runs.retain(|run| stays(&run.gid));
        }
    }

    pub(super) fn first(&self, locks: &LockNames) -> Option<PlacedRun> {
        self.by_locks.get(locks)?.runs.first().cloned()
    }

    /// For the task of a line. An empty line is removed, and the error says whether another node
    /// has waited for it.
    pub(super) fn first_or_remove(&mut self, locks: &LockNames) -> Result<PlacedRun, bool> {
        self.first(locks)
            .ok_or_else(|| self.by_locks.remove(locks).is_some_and(|line| line.is_awaited))
    }

    /// Returns the first run of a line to a node whose own first run is `other`. That node has
    /// nothing earlier, so the line here may have its turn now.
    pub(super) fn compare_first(
        &mut self,
        locks: &LockNames,
        other: Option<&PlacedRun>,
    ) -> Option<PlacedRun> {
        let line = self.by_locks.get_mut(locks)?;
        let first = line.runs.first()?;
        if other.is_none_or(|other| first < other) {
            line.is_awaited |= other.is_some();
            line.changed.notify_one();
        }
        Some(first.clone())
    }
}
