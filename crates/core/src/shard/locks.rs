//! Row locks: shared or exclusive, with a fair queue for each key.
//!
//! A transaction may read a key in one branch and write it in a later one. So shared locks do not
//! block other branches of the same run.

use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    string::String,
    vec::Vec,
};

use super::Range;
use crate::id::BranchId;

/// How a key is locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mode {
    /// Other branches may read the key, too.
    Shared,
    /// No other branch may begin to use the key.
    Exclusive,
}

/// The locked keys. A key without a holder has no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Locks(BTreeMap<String, Lock>);

/// Invariant: the first branch of the queue, if there is one, cannot be granted the lock now.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Lock {
    mode: Mode,
    holders: BTreeSet<BranchId>,
    queue: VecDeque<(BranchId, Mode)>,
}

impl Locks {
    /// Grants the lock, or adds the branch to its queue; true if granted. The order is first come,
    /// first served: a reader does not overtake a waiting writer. Only a branch whose run holds the
    /// key already goes first, because all others in the queue wait for that run.
    ///
    /// A branch must request each key only once, in the strongest mode that it needs.
    pub fn take(&mut self, key: &str, mode: Mode, branch: &BranchId) -> bool {
        let Some(lock) = self.0.get_mut(key) else {
            let holders = BTreeSet::from([branch.clone()]);
            self.0.insert(key.into(), Lock { mode, holders, queue: VecDeque::new() });
            return true;
        };
        match lock.holders.iter().any(|holder| is_same_run(holder, branch)) {
            true => lock.queue.push_front((branch.clone(), mode)),
            false => lock.queue.push_back((branch.clone(), mode)),
        }
        // By the invariant, no other branch of the queue is granted the lock here.
        !lock.grant().is_empty()
    }

    /// Releases a lock; returns the waiting branches that are granted it now.
    pub fn release(&mut self, key: &str, branch: &BranchId) -> Vec<BranchId> {
        self.change(key, |lock| {
            lock.holders.remove(branch);
        })
    }

    /// Removes a branch from the queue; returns the waiting branches that are granted the lock now.
    pub fn leave(&mut self, key: &str, branch: &BranchId) -> Vec<BranchId> {
        self.change(key, |lock| lock.queue.retain(|(waiting, _)| waiting != branch))
    }

    /// Whether any branch holds the key.
    pub fn is_locked(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// Every lock that is held, with its holders.
    pub fn held(&self) -> impl Iterator<Item = (&str, Mode, &BTreeSet<BranchId>)> {
        self.0.iter().map(|(key, lock)| (key.as_str(), lock.mode, &lock.holders))
    }

    /// The holders of the exclusive locks in a range.
    pub(super) fn writers(&self, range: &Range) -> impl Iterator<Item = &BranchId> {
        let written = range.within(&self.0).filter(|(_, lock)| lock.mode == Mode::Exclusive);
        written.flat_map(|(_, lock)| &lock.holders)
    }

    fn change(&mut self, key: &str, change: impl FnOnce(&mut Lock)) -> Vec<BranchId> {
        let Some(lock) = self.0.get_mut(key) else { return Vec::new() };
        change(lock);
        let granted = lock.grant();
        if lock.holders.is_empty() {
            self.0.remove(key);
        }
        granted
    }
}

impl Lock {
    /// Grants the lock to the first branches of the queue, as far as their modes are compatible.
    fn grant(&mut self) -> Vec<BranchId> {
        let mut granted = Vec::new();
        while let Some((branch, mode)) = self.queue.front() {
            let is_own = |holder| is_same_run(holder, branch);
            let shared = self.mode == Mode::Shared
                && (*mode == Mode::Shared || self.holders.iter().all(is_own));
            if !self.holders.is_empty() && !shared {
                break;
            }
            let (branch, mode) = self.queue.pop_front().expect("it was just seen");
            self.mode = mode;
            self.holders.insert(branch.clone());
            granted.push(branch);
        }
        granted
    }
}

pub(super) fn is_same_run(one: &BranchId, other: &BranchId) -> bool {
    one.run == other.run && one.cluster == other.cluster
}
