//! The memory of a shard for past runs, and its limits.

use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

use crate::{
    id::{BranchId, Cluster},
    share::share_of,
};

/// Most branches that are remembered individually.
pub const FINISHED_MAX: usize = 100_000;
/// Most clusters with forgotten branches.
pub const CLUSTERS_MAX: usize = 256;

/// A value for each branch: the newest [`FINISHED_MAX`] individually, and a floor for older ones.
///
/// The floor of a cluster is the latest run that was pruned. A branch that is not known here, and
/// has a run at or below the floor, may have been pruned. When [`CLUSTERS_MAX`] clusters have a
/// floor, branches of all other clusters count as below it.
///
/// Each share of a cluster has its own floor, because the shares give out runs side by side: the
/// newest run of one may be below a pruned run of another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct History<V> {
    of: BTreeMap<BranchId, V>,
    oldest_first: VecDeque<BranchId>,
    floors: BTreeMap<Cluster, BTreeMap<u8, BranchId>>,
}

impl<V> Default for History<V> {
    fn default() -> Self {
        Self { of: BTreeMap::new(), oldest_first: VecDeque::new(), floors: BTreeMap::new() }
    }
}

impl<V> History<V> {
    /// The value of this branch, if it is remembered.
    pub fn get(&self, branch: &BranchId) -> Option<&V> {
        self.of.get(branch)
    }

    /// Whether a branch that is not known here may have been pruned.
    pub fn may_be_forgotten(&self, branch: &BranchId) -> bool {
        match self.floors.get(&branch.cluster) {
            Some(floors) => {
                floors.get(&share_of(branch.run)).is_some_and(|floor| branch.run <= floor.run)
            }
            None => self.floors.len() >= CLUSTERS_MAX,
        }
    }

    /// How many branches are remembered individually.
    pub fn len(&self) -> usize {
        self.of.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.of.is_empty()
    }

    /// All branches that are remembered individually, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (&BranchId, &V)> {
        self.oldest_first.iter().map(|branch| (branch, &self.of[branch]))
    }

    /// For each cluster and share, the latest run that was forgotten.
    pub(super) fn floors(&self) -> Vec<BranchId> {
        self.floors.values().flat_map(BTreeMap::values).cloned().collect()
    }

    pub(super) fn get_mut(&mut self, branch: &BranchId) -> Option<&mut V> {
        self.of.get_mut(branch)
    }

    /// Adds a branch. If it is known already, its value stays as it is.
    pub(super) fn add(&mut self, branch: &BranchId, value: V) {
        if self.of.contains_key(branch) {
            return;
        }
        self.of.insert(branch.clone(), value);
        self.oldest_first.push_back(branch.clone());
        if self.of.len() > FINISHED_MAX {
            let pruned = self.oldest_first.pop_front().expect("as many as in the map");
            self.of.remove(&pruned);
            self.raise_floor(pruned);
        }
    }

    pub(super) fn raise_floor(&mut self, pruned: BranchId) {
        if self.floors.len() >= CLUSTERS_MAX && !self.floors.contains_key(&pruned.cluster) {
            return;
        }
        let floors = self.floors.entry(pruned.cluster.clone()).or_default();
        let share = share_of(pruned.run);
        if floors.get(&share).is_none_or(|floor| floor.run < pruned.run) {
            floors.insert(share, pruned);
        }
    }
}
