//! Recovery of orphaned branches, at the start and as long as the node runs.
//!
//! Decided transactions come back from the log. Branches of *undecided* ones are found at the
//! participants. If a branch of ours is prepared there, and its run is neither open nor decided, it
//! is rolled back: presumed abort.
//!
//! [`handfast_core::orphans`] defines what an orphan is, and in which order to look.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::{
    StreamExt as _,
    future::{join_all, ready},
    stream,
};
use handfast_core::{
    id::{BranchId, RunId},
    orphans::{Judged, Listed},
    transaction::{Activity, Decision, Fate, Known, Live, Saved},
    vote::{Ack, Proof},
};
use handfast_log::{Entry, LogError};
use handfast_participants::InDoubt;
use handfast_runtime::TURN_MAX;

use super::{
    ended::{self, SearchRange, end_sessions},
    health,
};
use crate::coordinator::{
    Inner, lifecycle::claims, model::requests::Rejected, resources::resource::Resource, runs::loss,
    telemetry::metrics::CallKind,
};

/// Time between the searches right after the start. A prepare that the dead node sent may arrive at
/// a participant after the first search.
pub(super) const SOON: [Duration; 4] = [Duration::from_millis(500); 4];

/// Most orphans of a resource that are finished at once.
const FINISHED_AT_ONCE: usize = 64;

/// A decision, and of each branch its proof and whether it is a session.
type LoggedDecision = (Decision, Vec<(Proof, bool)>);

/// Claims the resources and lets effects leave. Then searches all resources, now and
/// regularly, each on its own.
pub(crate) async fn run(inner: Arc<Inner>) {
    // None is added before this node may act.
    let resources = Vec::from_iter(inner.resources.values().cloned());
    claims::settle(&inner, &resources).await;
    inner.allow_effects();
    inner.tasks.spawn(ended::watch(Arc::clone(&inner)));
    inner.tasks.spawn(loss::follow_held(Arc::clone(&inner)));
    begin_searches(&inner, &resources).await;
    inner.ready.store(true, Ordering::Release);
}

/// Returns after the first search of each resource.
pub(crate) async fn begin_searches(inner: &Arc<Inner>, of: &[Arc<Resource>]) {
    let interval = inner.adding.search_every;
    let first_searches = of.iter().filter_map(|resource| {
        let is_awaited = !resource.is_at_owner();
        let (for_task, resource) = (Arc::clone(inner), Arc::clone(resource));
        let searched = inner.in_task(async move {
            end_sessions(&for_task, &resource, BTreeSet::new()).await;
            search(&for_task, &resource).await;
            for_task.tasks.spawn(keep_searching(Arc::clone(&for_task), resource, interval));
        });
        is_awaited.then_some(searched)
    });
    join_all(Vec::from_iter(first_searches)).await;
}

async fn keep_searching(inner: Arc<Inner>, resource: Arc<Resource>, interval: Duration) {
    let mut waits = SOON.into_iter();
    while !inner.is_stopping() {
        let wait = waits.next().unwrap_or(interval);
        tokio::time::sleep(wait.min(interval)).await;
        search(&inner, &resource).await;
    }
}

/// One search of one resource.
pub(crate) async fn search(inner: &Arc<Inner>, resource: &Arc<Resource>) {
    // Before the scan: an older list says nothing about a branch that came back since.
    let failed = inner.not_committed_again(resource);
    let Ok(mut prepared) = resource.scan().await else {
        return resource.suspect(inner);
    };
    if !may_judge(inner, resource) {
        return;
    }
    forget_gone(inner, resource, failed, &prepared);
    let Ok(reach) = SearchRange::of(inner, &prepared).await else { return };
    inner.strays.take_out(inner, (resource, &reach), &mut prepared).await;
    health::searched(inner, resource, &prepared);
    inner.strangers.searched(inner, resource, &prepared).await;
    let listed = Listed::new(prepared.own.into_iter().map(|(branch, _)| {
        let run = branch.run;
        (branch, run)
    }));
    let is_active = |run| inner.runs.gid(run).is_some();
    let later = listed.iter().find(|(_, run)| reach.is_ahead(*run) && !is_active(*run));
    if let Some(branch) = later.map(|(branch, _)| branch.clone()) {
        return fence(inner, resource, &branch).await;
    }
    let brought_back = brought_back(inner, &listed).await;
    let suspects = listed.suspects_among(|run| reach.has(run) && !is_active(run));
    if suspects.is_empty() && brought_back.is_empty() {
        return;
    }
    let Ok(mut decided) = decided(inner, suspects.runs()).await else { return };
    leave_lost(inner, resource, suspects.runs(), &mut decided);
    let judged = suspects.judge(&decided);
    let judged = judged.iter().map(|(branch, told)| (branch.clone(), told.cloned()));
    let judged: Judged<_, _> = judged.chain(brought_back).collect();
    // What was read is the whole truth only if no other owner has written before.
    let Ok(()) = inner.ownership.confirm().await else { return };
    let Ok(still) = resource.scan().await else { return };
    let orphans = judged.orphans(&still.own.into_iter().map(|(branch, _)| branch).collect());
    let found = orphans.len();
    let ends = stream::iter(orphans).map(|(branch, told)| {
        let (for_task, resource) = (Arc::clone(inner), Arc::clone(resource));
        inner.in_task(async move { finish(&for_task, &resource, branch, told).await })
    });
    let ends = ends.buffer_unordered(FINISHED_AT_ONCE);
    let finished = ends.filter(|end| ready(matches!(end, Some(true)))).count().await;
    if found > 0 {
        tracing::info!(resource = resource.name, found, finished, "orphaned branches");
        // The resource still shows the numbers from before, so scan again.
        let _ = resource.scan().await;
    }
}

/// Fences this node because a node has prepared a branch that no node of this log has begun.
async fn fence(inner: &Inner, resource: &Resource, branch: &BranchId) {
    if inner.ownership.confirm().await.is_err() {
        // It may be the branch of a successor.
        return;
    }
    inner.ownership.fence(&format!(
        "branch {branch} is prepared at resource `{}`, and this node, at its start {}, never began \
         it. If its data is an old backup, see \"A lost log\" in docs/how-to/recover.md",
        resource.name, inner.runs.epoch
    ));
}

/// Stops waiting for those of the `failed` commits whose branches are not prepared any more.
fn forget_gone(inner: &Inner, resource: &Resource, mut failed: BTreeSet<BranchId>, now: &InDoubt) {
    for (branch, _) in &now.own {
        failed.remove(branch);
    }
    failed.iter().for_each(|branch| inner.committed_again(resource, branch));
}

/// False also while it is not known what became of an append.
fn may_judge(inner: &Inner, resource: &Resource) -> bool {
    let is_log_known = inner.tasks.failure().is_none() && inner.ownership.check_available().is_ok();
    is_log_known && resource.down().is_none()
}

/// Excludes runs from before a loss that are not in the log. The lost part may hold a decision
/// about them, so their branches are left alone.
fn leave_lost(
    inner: &Inner,
    resource: &Resource,
    runs: BTreeSet<RunId>,
    decided: &mut BTreeMap<RunId, Option<LoggedDecision>>,
) {
    for run in runs.into_iter().filter(|run| inner.loss.is_before(*run)) {
        let is_unknown = !decided.contains_key(&run);
        decided.entry(run).or_insert(None);
        if is_unknown && inner.loss.is_first_left() {
            let resource = &resource.name;
            tracing::error!(
                resource,
                %run,
                "branches from before the log lost its end are prepared, and their decision is \
                 unknown: see `handfast loss status` and `handfast loss end`"
            );
        }
    }
}

/// Finds branches that are prepared again although they had finished, while their transaction is
/// still open because of others. A database that failed over or was restored has brought them back,
/// and the machine would not call them again.
async fn brought_back(
    inner: &Inner,
    listed: &Listed<BranchId>,
) -> Vec<(BranchId, Option<LoggedDecision>)> {
    let open = listed.iter().filter_map(|(branch, run)| {
        let gid = inner.runs.gid(run).filter(|gid| !inner.loss.holds(gid, run))?;
        Some((gid, branch.clone()))
    });
    let open: Vec<_> = open.collect();
    let mut found = Vec::new();
    for some in open.chunks(TURN_MAX) {
        let some = some.to_vec();
        let told = inner.ask(move |partition| {
            let told = some.into_iter().filter_map(|(gid, branch)| {
                let told = match partition.machine(&gid) {
                    Some((saved, live)) => told_before(saved, live, &branch),
                    None => {
                        let (saved, live) = partition.look(&gid).ok()??;
                        told_before(&saved, &live, &branch)
                    }
                };
                Some((branch, Some(told?)))
            });
            told.collect::<Vec<_>>()
        });
        // If this fails, the next search finds them.
        found.extend(told.await.unwrap_or_default());
    }
    found
}

/// The decision that a branch has carried out; `None` if it has not, or if an operator has declared
/// how it ended.
fn told_before(saved: &Saved, live: &Live, branch: &BranchId) -> Option<LoggedDecision> {
    let known = saved.known.as_ref().filter(|known| known.run == branch.run)?;
    let fate = &known.branches.get(usize::from(branch.index))?.fate;
    let is_left_to_log = matches!(fate, Fate::Open | Fate::Applied);
    if !is_left_to_log || live.activity(branch.index) != Activity::Finished {
        return None;
    }
    told(known)
}

fn told(known: &Known) -> Option<LoggedDecision> {
    let branches = (0..).zip(&known.branches);
    let proofs = branches.map(|(at, branch)| (branch.proof.clone(), known.is_session(at)));
    Some((known.decision.clone()?, proofs.collect()))
}

/// Finishes an orphan by its decision, or rolls it back if there is none. Returns whether that
/// succeeded.
async fn finish(
    inner: &Inner,
    resource: &Resource,
    branch: BranchId,
    told: Option<LoggedDecision>,
) -> bool {
    if !may_judge(inner, resource) {
        return false;
    }
    // A decision is not about a branch that its run never had.
    let told = told.and_then(|(decision, all)| {
        Some((decision, all.into_iter().nth(usize::from(branch.index))?))
    });
    let (proof, is_session) = told.as_ref().map(|(_, own)| own.clone()).unwrap_or_default();
    let ack = match &told {
        Some((Decision::Commit, _)) => {
            let _call = resource.calling(CallKind::Commit);
            tracing::warn!(%branch, "prepared again after its commit: was the server restored?");
            let commit = resource.participant.commit(branch.clone(), proof);
            inner.commit_again(resource, &branch, commit).await
        }
        Some((Decision::Abort(_), _)) | None => {
            let _call = resource.calling(CallKind::Abort);
            resource.abort(branch.clone(), Proof::default(), is_session).await
        }
    };
    // What is to commit is ours, and is tried again until the node has the right.
    let commits = matches!(told, Some((Decision::Commit, _)));
    if !commits && matches!(ack, Ack::Broken(_)) && inner.strays.give_up(resource, &branch).await {
        return false;
    }
    if told.is_none() {
        inner.metrics.orphan();
    }
    if ack != Ack::Finished {
        tracing::warn!(%branch, answer = %ack, "an orphaned branch is not finished yet");
    }
    ack == Ack::Finished
}

/// The gid of a run that is open, or still in the log.
pub(crate) async fn gid_of(inner: &Inner, run: RunId) -> Result<Option<Arc<str>>, Rejected> {
    if let Some(gid) = inner.runs.gid(run) {
        return Ok(Some(gid));
    }
    // Never begun: no need to search.
    if run.epoch > inner.runs.epoch && inner.members().is_none() {
        return Ok(None);
    }
    let found = inner.read(move |reader| reader.marked(&Known::mark(run))).await?;
    Ok(found.map(Into::into))
}

/// The decisions about `runs` in the log. Those of finished transactions count for as long as they
/// are kept, so that a branch from a restored backup is not rolled back against its decision.
/// `None` if a run has records, but no decision that can be read: it was pruned meanwhile, is still
/// open, or is damaged. The next search may find the decision.
async fn decided(
    inner: &Inner,
    runs: BTreeSet<RunId>,
) -> Result<BTreeMap<RunId, Option<LoggedDecision>>, Rejected> {
    let recorded = inner.read(move |reader| {
        let mut recorded = BTreeMap::new();
        for run in runs {
            if let Some(name) = reader.marked(&Known::mark(run))? {
                recorded.insert(run, reader.stream(&name));
            }
        }
        Ok(recorded)
    });
    let told = |run, entries: Result<Vec<Entry>, LogError>| {
        // Its holder finishes it, and knows what a cut or a loss holds back.
        let is_open = |entries| known(entries).is_none_or(|known| !known.finished);
        if inner.members().is_some() && entries.as_deref().is_ok_and(is_open) {
            return None;
        }
        let told = entries.ok().and_then(|entries| decision(run, &entries));
        if told.is_none() {
            tracing::warn!(%run, "its branches are left alone: the log has no decision for them");
        }
        told
    };
    let recorded = recorded.await?.into_iter();
    Ok(recorded.map(|(run, entries)| (run, told(run, entries))).collect())
}

/// What all records of a transaction say; `None` if there are none, or one cannot be read.
pub(crate) fn known(entries: &[Entry]) -> Option<Known> {
    let mut saved = Saved::default();
    for entry in entries {
        saved.apply(&serde_json::from_str(&entry.body).ok()?);
    }
    saved.known
}

/// The decision about a run, and the proofs of its branches.
fn decision(run: RunId, entries: &[Entry]) -> Option<LoggedDecision> {
    told(&known(entries).filter(|known| known.run == run)?)
}

#[cfg(test)]
mod tests {
    use handfast_core::{
        id::Cluster,
        transaction::{Progress, Record},
    };
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_branch_that_had_finished_is_told_again() {
        let run = RunId { epoch: 1, number: 36 };
        let branch = |name| json!({ "name": name, "resource": name, "vote": "yes" });
        let case =
            json!({ "run": run, "fingerprint": "f", "branches": [branch("a"), branch("b")] });
        let case = serde_json::from_value(case).expect("a case");
        let mut saved = Saved::default();
        saved.apply(&Record::Decided { decision: Decision::Commit, case: Some(case) });
        let finished = Progress { activity: Activity::Finished, ..Progress::default() };
        let live = Live { progress: vec![finished, Progress::default()], ..Live::default() };
        let cluster = Cluster::new("c").expect("a name");
        let told = |saved: &Saved, run, index| {
            let branch = BranchId { cluster: cluster.clone(), run, index };
            told_before(saved, &live, &branch).map(|(decision, _)| decision)
        };
        assert_eq!(told(&saved, run, 0), Some(Decision::Commit));
        assert_eq!(told(&saved, run, 1), None, "it is being told");
        assert_eq!(told(&saved, RunId { number: 37, ..run }, 0), None, "of another run");
        let known = saved.known.as_mut().expect("it is decided");
        let reason = "seen".into();
        known.branches[0].fate = Fate::Resolved { committed: false, open: false, reason };
        assert_eq!(told(&saved, run, 0), None, "an operator has declared it otherwise");
    }
}
