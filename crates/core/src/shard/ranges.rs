//! Range locks: what a scan has read stays as it is, the keys and the gaps between them.
//!
//! A range conflicts with every write of another run to a key in it, present or not (Eswaran, Gray,
//! Lorie, Traiger 1976). A branch settles all such conflicts at once, before it takes its first row
//! lock. So it holds nothing while it waits here, and cannot be part of a cycle of branches.
//!
//! The queue is first come, first served among those that conflict. Only a branch whose run has
//! locks here already goes first, because those before it may wait for that run.

use alloc::{collections::BTreeMap, format, string::String, vec::Vec};
use core::ops::Bound;

use serde::{Deserialize, Serialize};

use super::{Mode, Record, Step, Waiting, locks::is_same_run};
use crate::{
    id::BranchId,
    work::{KeyOp, Scan},
};

/// An interval of keys, in the order of their bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Range {
    /// All its keys begin with this.
    pub prefix: String,
    /// All its keys come after this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// Its last key, if the scan stopped there at its `limit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<String>,
}

impl Range {
    /// All that a scan may read.
    pub(super) fn of(scan: &Scan) -> Self {
        Self { prefix: scan.prefix.clone(), after: scan.after.clone(), last: None }
    }

    /// Whether the key is in it.
    pub fn contains(&self, key: &str) -> bool {
        key.starts_with(&self.prefix)
            && self.after.as_deref().is_none_or(|after| after < key)
            && self.last.as_deref().is_none_or(|last| key <= last)
    }

    /// The entries of a map that are in it.
    pub(super) fn within<'a, V>(
        &self,
        map: &'a BTreeMap<String, V>,
    ) -> impl Iterator<Item = (&'a String, &'a V)> {
        let from = match &self.after {
            Some(after) if *after >= self.prefix => Bound::Excluded(after),
            _ => Bound::Included(&self.prefix),
        };
        map.range::<String, _>((from, Bound::Unbounded)).take_while(|(key, _)| self.contains(key))
    }
}

/// The locked ranges, and the branches that wait because of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ranges {
    held: BTreeMap<BranchId, Vec<Range>>,
    queue: Vec<Claim>,
}

/// What of a branch can conflict here.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Claim {
    branch: BranchId,
    ranges: Vec<Range>,
    writes: Vec<String>,
}

impl Claim {
    fn of(branch: &BranchId, waiting: &Waiting) -> Self {
        let ranges = waiting.ops.iter().filter_map(KeyOp::scan).map(Range::of).collect();
        Self { branch: branch.clone(), ranges, writes: writes(waiting).cloned().collect() }
    }

    fn writes_into(&self, ranges: &[Range]) -> bool {
        ranges.iter().any(|range| self.writes.iter().any(|key| range.contains(key)))
    }

    fn conflicts_with(&self, other: &Self) -> bool {
        (self.writes_into(&other.ranges) || other.writes_into(&self.ranges))
            && !is_same_run(&self.branch, &other.branch)
    }
}

fn writes(waiting: &Waiting) -> impl Iterator<Item = &String> {
    waiting.wants.iter().filter(|(_, mode)| *mode == Mode::Exclusive).map(|(key, _)| key)
}

impl Ranges {
    /// Every range that is locked, with its holder.
    pub fn held(&self) -> impl Iterator<Item = (&Range, &BranchId)> {
        self.held.iter().flat_map(|(branch, all)| all.iter().map(move |range| (range, branch)))
    }

    /// Whether the key is in a locked range.
    pub fn is_locked(&self, key: &str) -> bool {
        self.held().any(|(range, _)| range.contains(key))
    }

    /// Sets the ranges of a branch. They must be free, or part of those that it has.
    pub(super) fn hold(&mut self, branch: &BranchId, ranges: Vec<Range>) {
        if !ranges.is_empty() {
            self.held.insert(branch.clone(), ranges);
        }
    }

    pub(super) fn release(&mut self, branch: &BranchId) {
        self.held.remove(branch);
    }

    pub(super) fn leave(&mut self, branch: &BranchId) {
        self.queue.retain(|claim| claim.branch != *branch);
    }
}

impl Step<'_> {
    /// Locks the ranges of a new branch, and lets it write. False if it conflicts with others. Then
    /// it waits in the queue.
    pub(super) fn take_ranges(&mut self, branch: &BranchId, waiting: &mut Waiting) -> bool {
        let Ranges { held, queue } = &self.live.ranges;
        if held.is_empty() && queue.is_empty() && !waiting.scans() {
            return true;
        }
        let claim = Claim::of(branch, waiting);
        waiting.waits_for_range = !self.is_free(&claim, queue);
        match waiting.waits_for_range {
            true => self.live.ranges.queue.push(claim),
            false => self.live.ranges.hold(branch, claim.ranges),
        }
        !waiting.waits_for_range
    }

    /// Continues the branches of the queue that have no conflict any more; false if there is none.
    pub(super) fn grant_ranges(&mut self) -> bool {
        let (mut at, mut has_granted) = (0, false);
        while let Some(claim) = self.live.ranges.queue.get(at) {
            if !self.is_free(claim, &self.live.ranges.queue[..at]) {
                at += 1;
                continue;
            }
            has_granted = true;
            let Claim { branch, ranges, .. } = self.live.ranges.queue.remove(at);
            let Some(waiting) = self.live.waiting.remove(&branch) else { continue };
            self.live.ranges.hold(&branch, ranges);
            self.go_on(branch, Waiting { waits_for_range: false, ..waiting });
        }
        has_granted
    }

    fn is_free(&self, claim: &Claim, before: &[Claim]) -> bool {
        let mut held = self.live.ranges.held.iter();
        !held.any(|(other, ranges)| claim.writes_into(ranges) && !is_same_run(other, &claim.branch))
            && !claim.ranges.iter().any(|range| self.is_written(range, &claim.branch))
            && (!before.iter().any(|other| claim.conflicts_with(other))
                || self.has_locks_of_run(&claim.branch))
    }

    /// Whether another run writes in the range, or will as soon as it has its row locks.
    fn is_written(&self, range: &Range, branch: &BranchId) -> bool {
        self.live.locks.writers(range).any(|writer| !is_same_run(writer, branch))
            || self.live.waiting.iter().any(|(other, waiting)| {
                !waiting.waits_for_range
                    && !is_same_run(other, branch)
                    && writes(waiting).any(|key| range.contains(key))
            })
    }

    fn has_locks_of_run(&self, branch: &BranchId) -> bool {
        let run =
            BranchId { index: 0, ..branch.clone() }..=BranchId { index: u8::MAX, ..branch.clone() };
        // What this step has prepared is not saved yet.
        let is_new = |record: &Record| match record {
            Record::Prepared { branch: other, .. } => is_same_run(other, branch),
            _ => false,
        };
        self.saved.prepared.range(run.clone()).next().is_some()
            || self.live.waiting.range(run).any(|(_, waiting)| !waiting.waits_for_range)
            || self.out.records().iter().any(is_new)
    }
}

/// Why a branch has left the queue without its locks.
pub(super) fn waited_too_long(waiting: &Waiting) -> String {
    match waiting.ops.iter().find_map(KeyOp::scan) {
        Some(Scan { prefix, .. }) => format!(
            "the branch scans `{prefix}`; another transaction wrote keys that it scans, or scanned \
             keys that it writes, for too long"
        ),
        None => {
            "a key that the branch writes was locked by another transaction's scan for too long"
                .into()
        }
    }
}
