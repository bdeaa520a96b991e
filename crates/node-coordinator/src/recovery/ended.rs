//! Cleans up after a share (a node's part of a spread cluster) has ended, and decides which runs a
//! search for orphans may judge. Each start of a share has its own epoch, and the cluster's map
//! lists the epochs that are alive. A background task follows that map, and ends the database
//! sessions of ended shares, which would keep their locks.
//!
//! A living share may still commit a run that has no record. So only that share judges such a run,
//! or the owner (leader) once the share's epoch has ended. The end must be confirmed *before* the
//! log is read: a share could otherwise record a commit between the read and its end.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, RunId},
    share::Map,
    transaction::Known,
};
use handfast_node_base::{
    platform::cluster::{node_calls::Members, ownership::ClusterRole},
    problem::Problem,
};
use handfast_participants::InDoubt;
use tokio::time::{sleep, timeout};

use super::{
    Recovery,
    orphans::{FIRST_SEARCH_WAITS, search},
};
use crate::resources::Resource;

/// Time between two looks at the map that this node has polled.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The owner ends the sessions of so many epochs that it saw end, and of as many of the newest.
const RECENT: usize = 16;
/// Most time for ending sessions. The next claim must not wait longer.
const END_WITHIN: Duration = Duration::from_secs(3);

/// The runs whose branches one search for orphans may judge.
pub(crate) struct OrphanSearchRuns {
    /// This start of the node has begun no run with a lower number.
    first_number: u64,
    /// The newest run of this node.
    last: RunId,
    /// In a spread cluster: the newest epoch that the store has given out.
    last_epoch: Option<u32>,
    /// At the owner of a spread cluster: a confirmed map, which tells the epochs that have ended.
    ended: Option<Arc<Map>>,
}

impl OrphanSearchRuns {
    /// Determines the runs for the branches in `found`, which must have been listed before this
    /// call.
    pub(crate) async fn of(recovery: &Recovery, found: &InDoubt) -> Result<Self, Problem> {
        let first_number = recovery.runs.table().first_number;
        let Some(members) = recovery.role.ownership().members() else {
            let last = recovery.runs.table().last();
            return Ok(Self { first_number, last, last_epoch: None, ended: None });
        };
        let polled = members.spread.map();
        let is_owner = recovery.is_owner();
        let epochs = found.own.iter().map(|(branch, _)| branch.run.epoch);
        let unclear = epochs.filter(|epoch| {
            *epoch != recovery.runs.table().epoch
                && (*epoch > polled.last_epoch || is_owner && !is_epoch_alive(&polled, *epoch))
        });
        let confirmed = recovery.role.map_after(&unclear.collect()).await?;
        Ok(Self {
            first_number,
            last: recovery.runs.table().last(),
            last_epoch: Some(polled.last_epoch.max(confirmed.last_epoch)),
            ended: is_owner.then_some(confirmed),
        })
    }

    /// Whether no node of this log has begun the run.
    pub(crate) fn is_ahead(&self, run: RunId) -> bool {
        match self.last_epoch.filter(|_| run.epoch != self.last.epoch) {
            Some(last_epoch) => run.epoch > last_epoch,
            None if run.is_leased() => run.epoch > self.last.epoch,
            None if run.epoch == self.last.epoch && run.number < self.first_number => true,
            None => run > self.last,
        }
    }

    /// Whether an open transaction of the log may be another node's.
    pub(super) fn has_other_holders(&self) -> bool {
        self.last_epoch.is_some()
    }

    /// Whether this search judges the run, unless it is active.
    pub(crate) fn has(&self, run: RunId) -> bool {
        match self.last_epoch.is_some() && run.epoch != self.last.epoch {
            true => self.ended.as_ref().is_some_and(|map| map.has_ended(run)),
            false => !self.is_ahead(run),
        }
    }
}

/// Whether a share of the map has this epoch.
pub(crate) fn is_epoch_alive(map: &Map, epoch: u32) -> bool {
    map.shares.iter().any(|share| share.epoch == epoch)
}

fn has_ended(map: &Map, epoch: u32) -> bool {
    map.has_ended(RunId { epoch, number: 0 })
}

/// Follows the map: divides the connections anew, and clears up after each share that has ended.
pub(crate) async fn watch(recovery: Arc<Recovery>, members: Members) {
    let epochs = |map: &Map| BTreeSet::from_iter(map.shares.iter().map(|share| share.epoch));
    let mut before = BTreeSet::new();
    while !recovery.role.is_stopping() {
        let now = epochs(&members.spread.map());
        if now != before {
            recovery
                .resources
                .values()
                .for_each(|resource| recovery.execution.apply_node_quota(resource));
        }
        let gone: BTreeSet<_> = before.difference(&now).copied().collect();
        if !gone.is_empty() {
            let mut recent = recovery.ended_epochs.lock();
            gone.iter().for_each(|epoch| recent.push_front(*epoch));
            recent.truncate(RECENT);
            for resource in recovery.resources.values().filter(|one| !one.can.takes_calls) {
                recovery.role.tasks().spawn(clear_up(
                    Arc::clone(&recovery),
                    Arc::clone(resource),
                    gone.clone(),
                ));
            }
        }
        before = now;
        sleep(LOOK_EVERY).await;
    }
}

/// Ends the sessions of ended shares, and searches for their orphans. This is repeated, because a
/// prepare may still be on its way, and their blocks have no new holder yet.
async fn clear_up(recovery: Arc<Recovery>, resource: Arc<Resource>, gone: BTreeSet<u32>) {
    for wait in [Duration::ZERO].into_iter().chain(FIRST_SEARCH_WAITS) {
        sleep(wait).await;
        end_sessions(&recovery, &resource, gone.clone()).await;
        if recovery.is_owner() && !recovery.role.is_stopping() {
            search(&recovery, &resource).await;
        }
    }
}

/// Ends the sessions that ended shares have left, so that their rows and branches are free. `gone`
/// are epochs that have just left the map. If this fails, it is done again with the next claim.
pub(crate) async fn end_sessions(
    recovery: &Recovery,
    resource: &Resource,
    mut gone: BTreeSet<u32>,
) {
    let Some((members, sharing)) =
        recovery.role.ownership().members().zip(resource.participant.sharing())
    else {
        return;
    };
    if !resource.can.runs_sql || resource.down().is_some() {
        return;
    }
    let ended = timeout(END_WITHIN, async {
        if recovery.is_owner() {
            let map = members.spread.map();
            gone.extend(recovery.ended_epochs.lock().iter().copied());
            gone.extend(
                (1..=map.last_epoch).rev().filter(|it| !is_epoch_alive(&map, *it)).take(RECENT),
            );
            gone.remove(&recovery.runs.table().epoch);
        }
        let map = recovery.role.map_after(&gone).await.map_err(|why| why.line())?;
        let epochs = gone.into_iter().filter(|epoch| has_ended(&map, *epoch)).collect();
        let working = sharing.at_work().await.map_err(|why| why.0)?;
        let branches = abandoned(recovery, members, working).await.map_err(|why| why.line())?;
        sharing.end_sessions(epochs, branches).await.map_err(|why| why.0)
    });
    if let Ok(Err(why)) = ended.await {
        tracing::debug!(resource = resource.name, why, "the sessions of ended shares may stay");
    }
}

/// Of the branches on which other processes work, returns those that no living share can be working
/// on. The epoch of a run does not tell that, because a recorded run moves between shares. So a
/// recorded run is judged by its holder, and the others by the owner.
async fn abandoned(
    recovery: &Recovery,
    members: &Members,
    mut working: Vec<BranchId>,
) -> Result<Vec<BranchId>, Problem> {
    if !recovery.is_owner() {
        working.retain(|branch| recovery.runs.table().is_taken_over(branch.run));
        if !working.is_empty() {
            // Otherwise they may be those of our successor.
            recovery.role.ownership().confirm().await?;
            working.retain(|branch| recovery.runs.table().is_taken_over(branch.run));
        }
        return Ok(working);
    }
    let polled = members.spread.map();
    working.retain(|it| it.run.epoch != recovery.runs.table().epoch && polled.has_ended(it.run));
    if working.is_empty() {
        return Ok(working);
    }
    let map =
        recovery.role.map_after(&working.iter().map(|branch| branch.run.epoch).collect()).await?;
    let unrecorded = recovery.runs.read(move |reader| {
        let mut unrecorded = Vec::new();
        for branch in working.into_iter().filter(|branch| map.has_ended(branch.run)) {
            if reader.marked(&Known::mark(branch.run))?.is_none() {
                unrecorded.push(branch);
            }
        }
        Ok(unrecorded)
    });
    Ok(unrecorded.await?)
}

impl Recovery {
    fn is_owner(&self) -> bool {
        matches!(self.role.ownership().role(), ClusterRole::Owner(_))
    }
}

#[cfg(test)]
mod tests {
    use handfast_core::share::{Blocks, Share};

    use super::*;

    #[test]
    fn each_run_has_at_most_one_judge_and_none_while_another_share_lives() {
        let share = |epoch| Share { number: 1, epoch, blocks: Blocks::NONE, is_leaving: false };
        let map = Arc::new(Map { version: 1, last_epoch: 7, shares: vec![share(3), share(7)] });
        let reach = |epoch, ended| OrphanSearchRuns {
            first_number: 1,
            last: RunId { epoch, number: 100 },
            last_epoch: Some(map.last_epoch),
            ended,
        };
        let all = [reach(3, None), reach(7, None), reach(5, Some(Arc::clone(&map)))];
        let those = |run, is: fn(&OrphanSearchRuns, RunId) -> bool| {
            Vec::from_iter(all.iter().filter(|one| is(one, run)).map(|one| one.last.epoch))
        };
        for (epoch, number, judges, alarmed) in [
            (2, 900, vec![5], vec![]),
            (3, 0, vec![], vec![3]),
            (3, 100, vec![3], vec![]),
            (3, 101, vec![], vec![3]),
            (6, 900, vec![5], vec![]),
            (7, 1, vec![7], vec![]),
            (8, 1, vec![], vec![3, 7, 5]),
        ] {
            let run = RunId { epoch, number };
            assert_eq!(
                (those(run, OrphanSearchRuns::has), those(run, OrphanSearchRuns::is_ahead)),
                (judges, alarmed)
            );
        }
    }
}
