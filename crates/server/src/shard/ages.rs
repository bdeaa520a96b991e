//! Since when each branch is in doubt.
//!
//! The shard's machine has no clock. So its state is looked at regularly, and after a restart the
//! log provides the times.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    shard::{Record, Saved},
};
use handfast_log::Entry;
use handfast_runtime::{NotTaken, now_ms};
use parking_lot::Mutex;

use super::Shared;

/// Time between two looks; ages are too low by at most this much.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// When branches were first seen prepared, in milliseconds since 1970. There is one entry for each
/// branch in doubt.
#[derive(Default)]
pub(super) struct Ages(Mutex<BTreeMap<BranchId, u64>>);

impl Ages {
    /// Reads the times from a shard's records. A snapshot does not say since when its branches are
    /// prepared, so they get the time of the snapshot.
    pub(super) fn of(entries: &[Entry]) -> Self {
        let mut since = BTreeMap::new();
        for entry in entries {
            // The partition reports invalid records.
            match serde_json::from_str(&entry.body) {
                Ok(Record::Prepared { branch, .. }) => drop(since.insert(branch, entry.at_ms)),
                Ok(Record::Committed { branch } | Record::Aborted { branch }) => {
                    since.remove(&branch);
                }
                Ok(Record::Snapshot(snapshot)) => {
                    for branch in snapshot.prepared.into_keys() {
                        since.entry(branch).or_insert(entry.at_ms);
                    }
                }
                Ok(_) | Err(_) => {}
            }
        }
        Self(Mutex::new(since))
    }

    /// How long a branch has been prepared, in milliseconds.
    pub(super) fn age_ms(&self, branch: &BranchId) -> u64 {
        self.0.lock().get(branch).map_or(0, |since| now_ms().saturating_sub(*since))
    }

    /// Compares the times with the machine's state, and updates them. This runs on the partition's
    /// thread, so it must be fast: both maps are sorted by branch, and one pass over them is
    /// enough. As long as the same branches are in doubt, only the keys are compared.
    fn see(&self, saved: &Saved) {
        let mut since = self.0.lock();
        if since.keys().eq(saved.prepared.keys()) {
            return;
        }
        let now_ms = now_ms();
        let mut seen = std::mem::take(&mut *since).into_iter().peekable();
        let prepared = saved.prepared.keys().map(|branch| {
            while seen.next_if(|(other, _)| other < branch).is_some() {}
            let same = seen.next_if(|(other, _)| other == branch);
            same.unwrap_or_else(|| (branch.clone(), now_ms))
        });
        *since = prepared.collect();
    }
}

/// Looks at the state regularly, until the partition ends.
pub(super) async fn watch(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let seeing = Arc::clone(&shared);
        match shared.look(move |saved, _| seeing.ages.see(saved)).await {
            Err(NotTaken::Stopped) => return,
            Ok(()) | Err(NotTaken::Full) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use handfast_core::{
        id::{Cluster, RunId},
        shard::Prepared,
    };

    use super::*;

    #[test]
    fn a_branch_keeps_its_age_for_as_long_as_it_is_prepared() {
        let cluster = Cluster::new("us").expect("a name");
        let branch = |number| {
            let run = RunId { epoch: 1, number };
            BranchId { cluster: cluster.clone(), run, index: 0 }
        };
        let ages = Ages::default();
        let see = |numbers: &[u64]| {
            let mut saved = Saved::default();
            saved.prepared.extend(numbers.iter().map(|at| (branch(*at), Prepared::default())));
            ages.see(&saved);
            let known: Vec<_> = ages.0.lock().keys().map(|branch| branch.run.number).collect();
            assert_eq!(known, numbers);
        };
        see(&[2, 4, 6]);
        ages.0.lock().values_mut().for_each(|since| *since = 0);
        // Some go, some come: before, between and behind those that stay.
        for numbers in [&[1, 2, 3, 5, 6, 7][..], &[1, 2, 3, 5, 6, 7], &[2, 6, 9], &[2, 6, 9]] {
            see(numbers);
            let old = [2, 6].map(|at| ages.0.lock()[&branch(at)]);
            assert_eq!((old, ages.age_ms(&branch(9)) < 60_000), ([0, 0], true));
        }
        see(&[]);
    }
}
