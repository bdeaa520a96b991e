//! What follows when a share's epoch ends, and which runs a search may judge.
//!
//! A share that lives may still commit a run that has no record. So only that share judges such a
//! run, or the owner once the share's epoch has ended. The end must be confirmed *before* the log
//! is read: a share could otherwise record a commit between the read and its end.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use handfast_core::{
    id::{BranchId, RunId},
    share::Map,
    transaction::Known,
};
use handfast_participants::InDoubt;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::orphans::{SOON, search};
use crate::{
    coordinator::{Inner, resources::resource::Resource},
    members::Members,
    problem::Problem,
};

/// Time between two looks at the map that this node has polled.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The owner ends the sessions of so many epochs that it saw end, and of as many of the newest.
const RECENT: usize = 16;
/// Most time for ending sessions. The next claim must not wait longer.
const END_WITHIN: Duration = Duration::from_secs(3);

/// The epochs that are known to have ended.
#[derive(Default)]
pub(crate) struct Ended {
    /// The newest confirmed map. An epoch never begins again, so what has ended there stays so.
    confirmed: Mutex<Arc<Map>>,
    /// The epochs that were last seen to leave the polled map.
    recent: Mutex<VecDeque<u32>>,
}

/// The runs that one search answers for.
pub(crate) struct SearchRange {
    /// The newest run of this node.
    last: RunId,
    /// Where shares work: the newest epoch that the store has given out.
    last_epoch: Option<u32>,
    /// At their owner: a confirmed map.
    ended: Option<Arc<Map>>,
}

impl SearchRange {
    /// For branches that were listed before this call.
    pub(crate) async fn of(inner: &Inner, found: &InDoubt) -> Result<Self, Problem> {
        let Some(members) = inner.members() else {
            return Ok(Self { last: inner.runs.last(), last_epoch: None, ended: None });
        };
        let (polled, is_owner) = (members.spread.map(), !members.is_share());
        let epochs = found.own.iter().map(|(branch, _)| branch.run.epoch);
        let unclear = epochs.filter(|epoch| {
            *epoch != inner.runs.epoch
                && (*epoch > polled.last_epoch || is_owner && !lives(&polled, *epoch))
        });
        let confirmed = inner.map_after(&unclear.collect()).await?;
        Ok(Self {
            last: inner.runs.last(),
            last_epoch: Some(polled.last_epoch.max(confirmed.last_epoch)),
            ended: is_owner.then_some(confirmed),
        })
    }

    /// Whether no node of this log has begun the run.
    pub(crate) fn is_ahead(&self, run: RunId) -> bool {
        match self.last_epoch.filter(|_| run.epoch != self.last.epoch) {
            Some(last_epoch) => run.epoch > last_epoch,
            None => run > self.last,
        }
    }

    /// Whether this search judges the run, unless it is active.
    pub(crate) fn has(&self, run: RunId) -> bool {
        match self.last_epoch.is_some() && run.epoch != self.last.epoch {
            true => self.ended.as_ref().is_some_and(|map| map.has_ended(run)),
            false => run <= self.last,
        }
    }
}

/// Whether a share of the map has this epoch.
pub(crate) fn lives(map: &Map, epoch: u32) -> bool {
    map.shares.iter().any(|share| share.epoch == epoch)
}

fn has_ended(map: &Map, epoch: u32) -> bool {
    map.has_ended(RunId { epoch, number: 0 })
}

impl Inner {
    /// A confirmed map. It is at least as new as this call, unless all these epochs have ended in
    /// an older one.
    pub(crate) async fn map_after(&self, epochs: &BTreeSet<u32>) -> Result<Arc<Map>, Problem> {
        let known = Arc::clone(&self.ended.confirmed.lock());
        if epochs.iter().all(|epoch| has_ended(&known, *epoch)) {
            return Ok(known);
        }
        let map = self.ownership.confirmed_map().await?;
        *self.ended.confirmed.lock() = Arc::clone(&map);
        Ok(map)
    }
}

/// Follows the map: divides the connections anew, and clears up after each share that has ended.
pub(crate) async fn watch(inner: Arc<Inner>) {
    let Some(members) = inner.members() else { return };
    let epochs = |map: &Map| BTreeSet::from_iter(map.shares.iter().map(|share| share.epoch));
    let mut before = BTreeSet::new();
    while !inner.is_stopping() {
        let now = epochs(&members.spread.map());
        if now != before {
            inner.resources.values().for_each(|resource| resource.take_part(&inner));
        }
        let gone: BTreeSet<_> = before.difference(&now).copied().collect();
        if !gone.is_empty() {
            let mut recent = inner.ended.recent.lock();
            gone.iter().for_each(|epoch| recent.push_front(*epoch));
            recent.truncate(RECENT);
            for resource in inner.resources.values().filter(|one| !one.can.takes_calls) {
                inner.tasks.spawn(clear_up(Arc::clone(&inner), Arc::clone(resource), gone.clone()));
            }
        }
        before = now;
        sleep(LOOK_EVERY).await;
    }
}

/// It is repeated, because a prepare may still be on its way, and the blocks are not taken yet.
async fn clear_up(inner: Arc<Inner>, resource: Arc<Resource>, gone: BTreeSet<u32>) {
    let is_owner = inner.members().is_some_and(|members| !members.is_share());
    for wait in [Duration::ZERO].into_iter().chain(SOON) {
        sleep(wait).await;
        end_sessions(&inner, &resource, gone.clone()).await;
        if is_owner && !inner.is_stopping() {
            search(&inner, &resource).await;
        }
    }
}

/// Ends the sessions that ended shares have left, so that their rows and branches are free. `gone`
/// are epochs that have just left the map. If this fails, it is done again with the next claim.
pub(crate) async fn end_sessions(inner: &Inner, resource: &Resource, mut gone: BTreeSet<u32>) {
    let Some((members, sharing)) = inner.members().zip(resource.participant.sharing()) else {
        return;
    };
    if !resource.can.runs_sql || resource.down().is_some() {
        return;
    }
    let ended = timeout(END_WITHIN, async {
        if !members.is_share() {
            let map = members.spread.map();
            gone.extend(inner.ended.recent.lock().iter().copied());
            gone.extend((1..=map.last_epoch).rev().filter(|it| !lives(&map, *it)).take(RECENT));
            gone.remove(&inner.runs.epoch);
        }
        let map = inner.map_after(&gone).await.map_err(|why| why.line())?;
        let epochs = gone.into_iter().filter(|epoch| has_ended(&map, *epoch)).collect();
        let working = sharing.at_work().await.map_err(|why| why.0)?;
        let branches = abandoned(inner, members, working).await.map_err(|why| why.line())?;
        sharing.end_sessions(epochs, branches).await.map_err(|why| why.0)
    });
    if let Ok(Err(why)) = ended.await {
        tracing::debug!(resource = resource.name, why, "the sessions of ended shares may stay");
    }
}

/// Those of the branches on which other processes work that no living share can be working on.
/// The epoch of a run does not tell that, because a recorded run moves. Of those, its holder knows.
async fn abandoned(
    inner: &Inner,
    members: &Members,
    mut working: Vec<BranchId>,
) -> Result<Vec<BranchId>, Problem> {
    if members.is_share() {
        working.retain(|branch| inner.runs.is_taken_over(branch.run));
        if !working.is_empty() {
            // Otherwise they may be those of our successor.
            inner.ownership.confirm().await?;
            working.retain(|branch| inner.runs.is_taken_over(branch.run));
        }
        return Ok(working);
    }
    let polled = members.spread.map();
    working.retain(|it| it.run.epoch != inner.runs.epoch && polled.has_ended(it.run));
    if working.is_empty() {
        return Ok(working);
    }
    let map = inner.map_after(&working.iter().map(|branch| branch.run.epoch).collect()).await?;
    let unrecorded = inner.read(move |reader| {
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

#[cfg(test)]
mod tests {
    use handfast_core::share::{Blocks, Share};

    use super::*;

    #[test]
    fn each_run_has_at_most_one_judge_and_none_while_another_share_lives() {
        let share = |epoch| Share { number: 1, epoch, blocks: Blocks::NONE, is_leaving: false };
        let map = Arc::new(Map { version: 1, last_epoch: 7, shares: vec![share(3), share(7)] });
        let reach = |epoch, ended| SearchRange {
            last: RunId { epoch, number: 100 },
            last_epoch: Some(map.last_epoch),
            ended,
        };
        let all = [reach(3, None), reach(7, None), reach(5, Some(Arc::clone(&map)))];
        let those = |run, is: fn(&SearchRange, RunId) -> bool| {
            Vec::from_iter(all.iter().filter(|one| is(one, run)).map(|one| one.last.epoch))
        };
        for (epoch, number, judges, alarmed) in [
            (2, 900, vec![5], vec![]),
            (3, 100, vec![3], vec![]),
            (3, 101, vec![], vec![3]),
            (6, 900, vec![5], vec![]),
            (7, 1, vec![7], vec![]),
            (8, 1, vec![], vec![3, 7, 5]),
        ] {
            let run = RunId { epoch, number };
            assert_eq!(
                (those(run, SearchRange::has), those(run, SearchRange::is_ahead)),
                (judges, alarmed)
            );
        }
    }
}
