//! The queued runs of one coordinator: in their lines, and by their sagas.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use handfast_core::transaction::Known;
use handfast_wire as wire;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::model::view::saga_name;

/// The sorted names of the locks that the runs of one line need.
pub(super) type LockNames = Arc<[Arc<str>]>;

/// A queued run. Lower ones begin first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct PlacedRun {
    pub(super) place: u64,
    pub(super) gid: Arc<str>,
}

/// Bounded by `waiting_max`.
#[derive(Default)]
pub(super) struct RunLines {
    /// Only the task of a line removes it, so each line has exactly one.
    by_locks: HashMap<LockNames, RunLine>,
    /// Each run with its locks, and since when it waits.
    by_saga: BTreeMap<String, BTreeMap<PlacedRun, (LockNames, u64)>>,
    last_place: u64,
}

#[derive(Default)]
struct RunLine {
    runs: BTreeSet<PlacedRun>,
    /// Wakes the line's task.
    changed: Arc<Notify>,
    /// Whether a later run at another node waits for this line.
    is_awaited: bool,
}

impl RunLines {
    pub(super) fn len(&self) -> usize {
        self.by_locks.len()
    }

    /// A place behind all known ones. It follows the clock, so that it is also behind those that an
    /// earlier owner of the cluster has given.
    pub(super) fn next_place(&mut self, now_ms: u64) -> u64 {
        self.last_place = (self.last_place + 1).max(now_ms.saturating_mul(1_000));
        self.last_place
    }

    /// Notes a run that may have changed. Returns its line if that is new, and needs a task.
    pub(super) fn follow(
        &mut self,
        gid: &Arc<str>,
        known: &Known,
    ) -> Option<(LockNames, Arc<Notify>)> {
        let terms = known.queue_terms()?;
        let run = PlacedRun { place: terms.place, gid: Arc::clone(gid) };
        let saga = saga_name(known).unwrap_or_default();
        if !known.is_queued() {
            let (locks, _) = self.by_saga.get(saga)?.get(&run)?;
            self.remove(&Arc::clone(locks), &run);
            return None;
        }
        self.last_place = self.last_place.max(terms.place);
        let wanted = LockNames::from_iter(terms.locks.iter().map(|name| name.as_str().into()));
        // The line's own copy of the names is shared by all its runs.
        let existing = self.by_locks.get_key_value(&wanted).map(|(locks, _)| Arc::clone(locks));
        let is_new = existing.is_none();
        let locks = existing.unwrap_or(wanted);
        let of_saga = self.by_saga.entry(saga.into()).or_default();
        of_saga.insert(run.clone(), (Arc::clone(&locks), terms.since_ms));
        let line = self.by_locks.entry(Arc::clone(&locks)).or_default();
        if !is_new && line.runs.first().is_none_or(|first| run <= *first) {
            line.changed.notify_one();
        }
        line.runs.insert(run);
        is_new.then(|| (locks, Arc::clone(&line.changed)))
    }

    pub(super) fn remove(&mut self, locks: &LockNames, run: &PlacedRun) {
        self.by_saga.retain(|_, runs| runs.remove(run).is_none() || !runs.is_empty());
        let Some(line) = self.by_locks.get_mut(locks) else { return };
        if line.runs.first() == Some(run) {
            line.changed.notify_one();
        }
        line.runs.remove(run);
    }

    /// Keeps only the runs with these gids.
    pub(super) fn retain(&mut self, stays: impl Fn(&str) -> bool) {
        self.by_saga.retain(|_, runs| {
            runs.retain(|run, _| stays(&run.gid));
            !runs.is_empty()
        });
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

    pub(super) fn by_saga(&self) -> Vec<wire::SagaQueue> {
        let queues = self.by_saga.iter().filter_map(|(saga, runs)| {
            let (oldest, (locks, since_ms)) = runs.first_key_value()?;
            let mut queue = wire::SagaQueue::default();
            queue.saga.clone_from(saga);
            queue.count = runs.len() as u64;
            queue.oldest_gid = oldest.gid.to_string();
            queue.oldest.since_ms = *since_ms;
            queue.oldest.locks.extend(locks.iter().map(ToString::to_string));
            Some(queue)
        });
        queues.collect()
    }
}
