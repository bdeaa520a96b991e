//! Where each queued run of one coordinator stands. A run passes three stages, and skips those that
//! it does not need: its delay, the line of its key, and the line of its locks.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use foldhash::fast::RandomState;
use handfast_core::{key_line::PlacedRun, plan::QueueTerms, transaction::Known};
use handfast_runtime::Armed;
use tokio::sync::oneshot;

use super::{
    key_lines::{KeyLines, SagaKey},
    lines::{LockLines, LockNames, NewLockLine},
};
use crate::{model::view::saga_name, runs::Runs};

/// Bounded by `waiting_max`.
#[derive(Default)]
pub(super) struct QueuedRuns {
    /// The timers that end delays.
    delayed: HashMap<Arc<str>, Armed, RandomState>,
    pub(super) by_key: KeyLines,
    /// The runs whose machines are to be told that they have a slot.
    pub(super) admitted: BTreeSet<PlacedRun>,
    /// Admitted runs that wait for an operator, because they may have begun before a loss.
    pub(super) held: BTreeSet<PlacedRun>,
    pub(super) by_locks: LockLines,
    /// All runs but the delayed ones.
    pub(super) by_saga: BTreeMap<String, BTreeSet<PlacedRun>>,
    /// Dropping a sender tells a caller that its run is no longer queued here.
    pub(super) callers: HashMap<Arc<str>, Vec<oneshot::Sender<()>>, RandomState>,
    last_place: u64,
}

impl QueuedRuns {
    pub(super) fn new(is_share: bool) -> Self {
        Self { by_key: KeyLines::new(is_share), ..Self::default() }
    }

    /// A place behind all known ones. It follows the clock, so that it is also behind those that an
    /// earlier owner of the cluster has given.
    pub(super) fn next_place(&mut self, now_ms: u64) -> u64 {
        self.last_place = (self.last_place + 1).max(now_ms.saturating_mul(1_000));
        self.last_place
    }

    /// Whether a run may be able to begin now.
    pub(super) fn has_work(&self) -> bool {
        self.by_key.has_changes() || !self.admitted.is_empty()
    }

    /// Notes a run that may have changed.
    pub(super) fn follow(
        &mut self,
        gid: &Arc<str>,
        known: &Known,
        runs: &Runs,
    ) -> Option<NewLockLine> {
        let saga = saga_name(known).unwrap_or_default();
        let line = known.queue_key().map(|key| SagaKey { saga: saga.into(), key: key.into() });
        let place = known.queue_terms().map_or(0, |terms| terms.place);
        let run = PlacedRun { place, gid: Arc::clone(gid) };
        let Some(terms) = known.queue_terms().filter(|_| known.is_queued()) else {
            if let Some(terms) = known.queue_terms() {
                self.forget(saga, &run, terms, runs);
            }
            match line {
                Some(line) if known.needs_locks() => self.by_key.note_begun(line, &run),
                Some(line) => self.by_key.leave(&line, &run),
                None => {}
            }
            return None;
        };
        if let Some(at_ms) = terms.not_before_ms {
            if at_ms > runs.now_ms().min(runs.outboxes_read_to_ms()) {
                // Each time, because the last timer may have fired before the clock went back.
                let earlier =
                    self.delayed.insert(Arc::clone(gid), runs.wake_after_outboxes(gid, at_ms));
                earlier.into_iter().for_each(|armed| runs.driver().disarm(armed));
                return None;
            }
            self.end_delay(gid, runs);
        }
        self.last_place = self.last_place.max(place);
        match self.by_saga.get_mut(saga) {
            Some(of_saga) => drop(of_saga.insert(run.clone())),
            None => drop(self.by_saga.insert(saga.into(), [run.clone()].into())),
        }
        if line.is_some_and(|line| !self.by_key.join(line, &run)) {
            return None;
        }
        if terms.locks.is_empty() {
            self.admitted.insert(run);
            return None;
        }
        self.by_locks.join(lock_names(terms), run)
    }

    /// Keeps only the runs with these gids. The timers of the others have left with their blocks.
    pub(super) fn retain(&mut self, stays: impl Fn(&str) -> bool) {
        self.delayed.retain(|gid, _| stays(gid));
        self.by_key.retain(&stays);
        self.admitted.retain(|run| stays(&run.gid));
        self.held.retain(|run| stays(&run.gid));
        self.by_locks.retain(&stays);
        self.by_saga.retain(|_, runs| {
            runs.retain(|run| stays(&run.gid));
            !runs.is_empty()
        });
        self.callers.retain(|gid, _| stays(gid));
    }

    fn end_delay(&mut self, gid: &str, runs: &Runs) {
        self.delayed.remove(gid).into_iter().for_each(|armed| runs.driver().disarm(armed));
    }

    /// Forgets a run that has begun or was cancelled. Its key's line goes on following it.
    fn forget(&mut self, saga: &str, run: &PlacedRun, terms: &QueueTerms, runs: &Runs) {
        self.callers.remove(&run.gid);
        self.end_delay(&run.gid, runs);
        let Some(of_saga) = self.by_saga.get_mut(saga) else { return };
        if !of_saga.remove(run) {
            return;
        }
        if of_saga.is_empty() {
            self.by_saga.remove(saga);
        }
        self.admitted.remove(run);
        self.held.remove(run);
        if !terms.locks.is_empty() {
            self.by_locks.remove(&lock_names(terms), run);
        }
    }
}

fn lock_names(terms: &QueueTerms) -> LockNames {
    terms.locks.iter().map(|name| name.as_str().into()).collect()
}
