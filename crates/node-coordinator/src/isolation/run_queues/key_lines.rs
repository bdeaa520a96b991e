//! The runs of one coordinator whose sagas have a `queue`, in a line for each saga and key. It
//! also knows which lines have changed, because only those can let a run begin.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::Arc,
};

use foldhash::fast::RandomState;
use handfast_core::key_line::{KeyLine, PlacedRun, RunsAhead};
use serde::{Deserialize, Serialize};

/// The limit of a saga of which this coordinator has not heard yet. It exceeds no real one.
const UNKNOWN_LIMIT: u32 = 1;

/// Names a line.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct SagaKey {
    pub(super) saga: Box<str>,
    pub(super) key: Box<str>,
}

/// What a share tells all shares about one of its lines.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct LineClaims {
    pub(super) line: Arc<SagaKey>,
    pub(super) limit: usize,
    /// Its first runs, which claim slots or want to know whether they may.
    pub(super) claims: Vec<PlacedRun>,
    /// Whether a run has left the line, so that other shares may have room now.
    pub(super) has_made_room: bool,
}

/// Bounded by the number of open runs.
#[derive(Default)]
pub(super) struct KeyLines {
    lines: HashMap<Arc<SagaKey>, WatchedKeyLine, RandomState>,
    /// The lines with `is_changed`, in the order of their changes.
    changed: VecDeque<Arc<SagaKey>>,
    /// The `concurrency` of each saga that has a `queue` in any version.
    limits: BTreeMap<String, Option<u32>>,
    /// Whether other coordinators have runs of the same lines.
    is_share: bool,
}

#[derive(Default)]
struct WatchedKeyLine {
    runs: KeyLine,
    is_changed: bool,
    has_made_room: bool,
}

impl KeyLines {
    pub(super) fn new(is_share: bool) -> Self {
        Self { is_share, ..Self::default() }
    }

    pub(super) fn is_share(&self) -> bool {
        self.is_share
    }

    pub(super) fn len(&self) -> usize {
        self.lines.len()
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    pub(super) fn limit(&self, saga: &str) -> Option<u32> {
        self.limits.get(saga).copied().unwrap_or(Some(UNKNOWN_LIMIT))
    }

    pub(super) fn set_limits(&mut self, limits: &BTreeMap<String, Option<u32>>) {
        if self.limits != *limits {
            self.limits.clone_from(limits);
            self.mark_all_waiting();
        }
    }

    /// Notes a queued run. Returns whether it has a slot.
    pub(super) fn join(&mut self, line: SagaKey, run: &PlacedRun) -> bool {
        let line = self.shared_name(line);
        let runs = &mut self.lines.entry(Arc::clone(&line)).or_default().runs;
        let has_slot = runs.with_slots().contains(&run.gid);
        if runs.join(run.clone()) {
            self.mark(&line);
        }
        has_slot
    }

    pub(super) fn note_begun(&mut self, line: SagaKey, run: &PlacedRun) {
        let line = self.shared_name(line);
        self.lines.entry(line).or_default().runs.note_begun(run);
    }

    pub(super) fn leave(&mut self, line: &SagaKey, run: &PlacedRun) {
        let is_awaited = self.is_share && self.limit(&line.saga).is_some();
        let Some(watched) = self.lines.get_mut(line) else { return };
        if watched.runs.leave(run) {
            watched.has_made_room |= is_awaited;
            self.mark_or_forget(line);
        }
    }

    /// Keeps only the runs with these gids.
    pub(super) fn retain(&mut self, stays: impl Fn(&str) -> bool) {
        self.lines.retain(|_, watched| {
            watched.runs.retain(&stays);
            watched.is_changed || watched.has_made_room || !watched.runs.is_empty()
        });
        self.mark_all_waiting();
    }

    pub(super) fn run_with_slot(&self, line: &SagaKey) -> Option<Arc<str>> {
        self.lines.get(line)?.runs.with_slots().first().cloned()
    }

    pub(super) fn has_slot(&self, line: &SagaKey, gid: &str) -> bool {
        self.lines.get(line).is_some_and(|watched| watched.runs.with_slots().contains(gid))
    }

    /// Claims slots for about `most` runs of the lines that have changed first. [`Self::settle`]
    /// must follow for each result.
    pub(super) fn claim(&mut self, most: usize) -> Vec<LineClaims> {
        let mut all = Vec::new();
        let mut left = most;
        while left > 0
            && let Some(line) = self.changed.pop_front()
        {
            let limit = self.limit(&line.saga).map_or(usize::MAX, |limit| limit as usize);
            let Some(watched) = self.lines.get_mut(&line) else { continue };
            watched.is_changed = false;
            let claims = watched.runs.claim(limit, left);
            let has_made_room = std::mem::take(&mut watched.has_made_room);
            left -= claims.len().max(1);
            if has_made_room || !claims.is_empty() {
                all.push(LineClaims { line, limit, claims, has_made_room });
            } else if watched.runs.is_empty() {
                self.lines.remove(&line);
            }
        }
        all
    }

    /// Counts the runs here that are ahead of the claims of any share.
    pub(super) fn count(&mut self, asked: &LineClaims) -> Vec<RunsAhead> {
        let Some(watched) = self.lines.get(&asked.line) else { return Vec::new() };
        let ahead = watched.runs.count(&asked.claims, asked.limit);
        if asked.has_made_room && watched.runs.has_waiting() {
            self.mark(&asked.line);
        }
        ahead
    }

    /// Ends the claims of a line, and returns the runs that have got slots. Without `ahead`, the
    /// line is tried again.
    pub(super) fn settle(
        &mut self,
        asked: &LineClaims,
        ahead: Option<&[RunsAhead]>,
    ) -> Vec<PlacedRun> {
        let watched = self.lines.entry(Arc::clone(&asked.line)).or_default();
        let admitted = watched.runs.settle(&asked.claims, ahead.unwrap_or_default(), asked.limit);
        watched.has_made_room |= asked.has_made_room && ahead.is_none();
        if admitted.may_have_room || watched.has_made_room || watched.runs.is_empty() {
            self.mark_or_forget(&asked.line);
        }
        admitted.runs
    }

    /// Lets every line try again, after a change that concerns all or may have been missed.
    pub(super) fn mark_all_waiting(&mut self) {
        for (line, watched) in &mut self.lines {
            if watched.runs.has_waiting() && !std::mem::replace(&mut watched.is_changed, true) {
                self.changed.push_back(Arc::clone(line));
            }
        }
    }

    /// The line's own name, if it exists, so that all users share one copy.
    fn shared_name(&self, line: SagaKey) -> Arc<SagaKey> {
        self.lines.get_key_value(&line).map_or_else(|| Arc::new(line), |(own, _)| Arc::clone(own))
    }

    fn mark(&mut self, line: &Arc<SagaKey>) {
        if let Some(watched) = self.lines.get_mut(line)
            && !std::mem::replace(&mut watched.is_changed, true)
        {
            self.changed.push_back(Arc::clone(line));
        }
    }

    fn mark_or_forget(&mut self, line: &SagaKey) {
        let Some((line, watched)) = self.lines.get_key_value(line) else { return };
        let line = Arc::clone(line);
        if watched.has_made_room || watched.runs.has_waiting() {
            self.mark(&line);
        } else if watched.runs.is_empty() && !watched.is_changed {
            self.lines.remove(&line);
        }
    }
}
