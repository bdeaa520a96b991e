//! Keeps the search for deadlocks running at each database where an application has an undecided
//! session branch, or uses a session lease.
//!
//! Normally a slow prepare starts that search (`deadlocks.rs`). But an application runs a session's
//! statements in its own connection, so the node never sees that one is slow. Each watch is a task,
//! which is stopped when its run is decided or the database's leases are no longer in use.

use std::{collections::HashMap, sync::Arc};

use handfast_core::{
    id::RunId,
    transaction::{Index, Transaction},
};
use handfast_node_base::platform::partition_host::Partition;
use parking_lot::Mutex;
use tokio::task::AbortHandle;

use super::Isolation;

/// The session branches of runs that are not decided, each with the task that has its resource
/// searched for deadlocks.
#[derive(Default)]
pub(crate) struct SessionWatches(Mutex<HashMap<RunId, Vec<(Index, AbortHandle)>>>);

impl SessionWatches {
    /// Whether a run that is not decided has a session branch.
    pub(crate) fn has(&self, run: RunId) -> bool {
        self.0.lock().contains_key(&run)
    }

    /// Stops the watches of a run that is decided or has ended.
    pub(crate) fn end(&self, run: RunId) {
        let watches = self.0.lock().remove(&run);
        watches.into_iter().flatten().for_each(|(_, task)| task.abort());
    }
}

impl Isolation {
    /// Watches the resources of leases, at which applications work unseen.
    pub(crate) async fn watch_leases(self: Arc<Self>) {
        let mut in_use = self.leases.resources_in_use();
        let mut watches = HashMap::new();
        loop {
            let names = in_use.borrow_and_update().clone();
            let ended = watches.extract_if(|name, _| !names.contains(name));
            ended.for_each(|(_, task): (String, AbortHandle)| task.abort());
            for resource in names.iter().filter_map(|name| self.resources.get(name)) {
                watches.entry(resource.name.clone()).or_insert_with(|| {
                    self.role.tasks().spawn(Arc::clone(&self).watch_session(Arc::clone(resource)))
                });
            }
            if in_use.changed().await.is_err() {
                return;
            }
        }
    }

    /// Watches the session branches of a transaction that is not decided. It takes the partition,
    /// so that no decision can come in between and leave a watch behind.
    pub(crate) fn watch_sessions(self: &Arc<Self>, partition: &Partition<Transaction>, gid: &str) {
        let voting = partition.machine(gid).and_then(|(_, live)| live.voting.as_ref());
        let Some((voting, plan)) = voting.and_then(|it| Some((it, it.plan.as_ref()?))) else {
            return;
        };
        let branches = (0..).zip(voting.branches.iter().zip(&plan.branches));
        for (at, (voter, _)) in branches.filter(|(_, (_, planned))| planned.work.is_session()) {
            let Some(resource) = self.resources.get(&voter.resource) else { continue };
            let mut all = self.sessions.0.lock();
            let watches = all.entry(voting.run).or_default();
            if watches.iter().all(|(watched, _)| *watched != at) {
                let watch = Arc::clone(self).watch_session(Arc::clone(resource));
                watches.push((at, self.role.tasks().spawn_unboxed(watch)));
            }
        }
    }
}
