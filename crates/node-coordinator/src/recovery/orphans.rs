//! Finds and finishes orphans: prepared branches that no running transaction will finish, and that
//! would keep their locks for ever. `lifecycle` starts one task for each resource, which searches
//! at the start and then regularly.
//!
//! Decided transactions come back from the log. Branches of *undecided* ones are found at the
//! participants. If a branch of ours is prepared there, and its run is neither open nor decided, it
//! is rolled back: presumed abort.
//!
//! [`handfast_core::orphans`] defines what an orphan is, and in which order to look.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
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
    Recovery,
    ended::{OrphanSearchRuns, end_sessions},
    roles,
};
use crate::{
    model::{CallKind, Rejected, known_from},
    resources::Resource,
};

/// Time between the searches right after the start. A prepare that the dead node sent may arrive at
/// a participant after the first search.
pub(super) const FIRST_SEARCH_WAITS: [Duration; 4] = [Duration::from_millis(500); 4];

/// Most orphans of a resource that are finished at once.
const FINISHED_AT_ONCE: usize = 64;

/// A decision, and of each branch its proof and whether it is a session.
type LoggedDecision = (Decision, Vec<(Proof, bool)>);

/// Returns after the first search of each resource.
pub(crate) async fn begin_searches(recovery: &Arc<Recovery>, of: &[Arc<Resource>]) {
    let first_searches = of.iter().filter_map(|resource| {
        let is_awaited = !resource.is_at_owner();
        let for_task = Arc::clone(recovery);
        let resource = Arc::clone(resource);
        let searched = recovery.role.in_task(async move {
            end_sessions(&for_task, &resource, BTreeSet::new()).await;
            search(&for_task, &resource).await;
            for_task.role.tasks().spawn(keep_searching(Arc::clone(&for_task), resource));
        });
        is_awaited.then_some(searched)
    });
    join_all(Vec::from_iter(first_searches)).await;
}

async fn keep_searching(recovery: Arc<Recovery>, resource: Arc<Resource>) {
    let mut waits = FIRST_SEARCH_WAITS.into_iter();
    let interval = recovery.search_every;
    while !recovery.role.is_stopping() {
        let wait = waits.next().unwrap_or(interval);
        // A resource may come back with prepared branches that are orphans.
        let _ = tokio::time::timeout(wait.min(interval), resource.until_back()).await;
        search(&recovery, &resource).await;
    }
}

/// One search of one resource.
pub(crate) async fn search(recovery: &Arc<Recovery>, resource: &Arc<Resource>) {
    // This list is taken before the scan, because an older scan says nothing about a branch that
    // came back since.
    let failed = recovery.isolation.not_committed_again(resource);
    let Ok(mut prepared) = resource.scan().await else {
        return resource.start_probe();
    };
    if !may_judge(recovery, resource) {
        return;
    }
    forget_gone(recovery, resource, failed, &prepared);
    let Ok(search_runs) = OrphanSearchRuns::of(recovery, &prepared).await else { return };
    recovery.strays.take_out(recovery, (resource, &search_runs), &mut prepared).await;
    roles::after_scan(recovery, resource, &prepared).await;
    let listed = Listed::new(prepared.own.into_iter().map(|(branch, _)| {
        let run = branch.run;
        (branch, run)
    }));
    let is_active = |run| recovery.runs.table().gid(run).is_some();
    let later = listed.iter().find(|(_, run)| search_runs.is_ahead(*run) && !is_active(*run));
    if let Some(branch) = later.map(|(branch, _)| branch.clone()) {
        return fence(recovery, resource, &branch).await;
    }
    let brought_back = brought_back(recovery, &listed).await;
    let suspects = listed.suspects_among(|run| search_runs.has(run) && !is_active(run));
    if suspects.is_empty() && brought_back.is_empty() {
        return;
    }
    // The leases are checked before the log is read, because a lease ends only when its decisions
    // are in the log.
    let leased = suspects.runs().into_iter().filter(|run| recovery.isolation.leases().has(*run));
    let leased: Vec<_> = leased.collect();
    let Ok(mut decided) = decided(recovery, &search_runs, suspects.runs()).await else { return };
    leased.into_iter().for_each(|run| _ = decided.entry(run).or_insert(None));
    exclude_lost_runs(recovery, resource, suspects.runs(), &mut decided);
    let judged = suspects.judge(&decided);
    let judged = judged.iter().map(|(branch, told)| (branch.clone(), told.cloned()));
    let judged: Judged<_, _> = judged.chain(brought_back).collect();
    // The records that were read are complete only if no other node has taken over and written.
    let Ok(()) = recovery.role.ownership().confirm().await else { return };
    let Ok(still) = resource.scan().await else { return };
    let orphans = judged.orphans(&still.own.into_iter().map(|(branch, _)| branch).collect());
    let found = orphans.len();
    let ends = stream::iter(orphans).map(|(branch, told)| {
        let for_task = Arc::clone(recovery);
        let resource = Arc::clone(resource);
        recovery.role.in_task(async move { finish(&for_task, &resource, branch, told).await })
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
async fn fence(recovery: &Recovery, resource: &Resource, branch: &BranchId) {
    if recovery.role.ownership().confirm().await.is_err() {
        // It may be the branch of a successor.
        return;
    }
    recovery.role.ownership().fence(&format!(
        "branch {branch} is prepared at resource `{}`, and this node, at its start {}, never began \
         it. If its data is an old backup, see \"A lost log\" in docs/how-to/recover.md",
        resource.name,
        recovery.runs.table().epoch
    ));
}

/// Stops waiting for those of the `failed` commits whose branches are not prepared any more.
fn forget_gone(
    recovery: &Recovery,
    resource: &Resource,
    mut failed: BTreeSet<BranchId>,
    now: &InDoubt,
) {
    for (branch, _) in &now.own {
        failed.remove(branch);
    }
    failed.iter().for_each(|branch| recovery.isolation.committed_again(resource, branch));
}

/// Whether the log can be trusted and the resource is up. False also while the result of an append
/// to the log is not known.
fn may_judge(recovery: &Recovery, resource: &Resource) -> bool {
    let is_log_known = recovery.role.tasks().failure().is_none()
        && recovery.role.ownership().check_available().is_ok();
    is_log_known && resource.down().is_none()
}

/// Excludes runs from before a loss that are not in the log. The lost part may hold a decision
/// about them, so their branches are left alone.
fn exclude_lost_runs(
    recovery: &Recovery,
    resource: &Resource,
    runs: BTreeSet<RunId>,
    decided: &mut BTreeMap<RunId, Option<LoggedDecision>>,
) {
    for run in runs.into_iter().filter(|run| recovery.runs.loss().is_before(*run)) {
        let is_unknown = !decided.contains_key(&run);
        decided.entry(run).or_insert(None);
        if is_unknown && recovery.runs.loss().is_first_unclear_branch() {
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
    recovery: &Recovery,
    listed: &Listed<BranchId>,
) -> Vec<(BranchId, Option<LoggedDecision>)> {
    let open = listed.iter().filter_map(|(branch, run)| {
        let gid =
            recovery.runs.table().gid(run).filter(|gid| !recovery.runs.loss().holds(gid, run))?;
        Some((gid, branch.clone()))
    });
    let open: Vec<_> = open.collect();
    let mut found = Vec::new();
    for some in open.chunks(TURN_MAX) {
        let some = some.to_vec();
        let told = recovery.runs.ask(move |partition| {
            let told = some.into_iter().filter_map(|(gid, branch)| {
                let told = match partition.machine(&gid) {
                    Some((saved, live)) => decision_if_finished(saved, live, &branch),
                    None => {
                        let (saved, live) = partition.look(&gid).ok()??;
                        decision_if_finished(&saved, &live, &branch)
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
fn decision_if_finished(saved: &Saved, live: &Live, branch: &BranchId) -> Option<LoggedDecision> {
    let known = saved.known.as_ref().filter(|known| known.run == branch.run)?;
    let fate = &known.branches.get(usize::from(branch.index))?.fate;
    let has_finished = match fate {
        Fate::Open => live.activity(branch.index) == Activity::Finished,
        // Memory knows nothing of it if a lost branch has opened its transaction again.
        Fate::Applied => true,
        _ => false,
    };
    if !has_finished {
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
    recovery: &Recovery,
    resource: &Resource,
    branch: BranchId,
    told: Option<LoggedDecision>,
) -> bool {
    if !may_judge(recovery, resource) {
        return false;
    }
    if told.is_none()
        && let Err(why) = recovery.isolation.leases().check_undecided(&branch).await
    {
        tracing::error!(%branch, why, "it has no record, and keeps its locks");
        return false;
    }
    // A decision is not about a branch that its run never had.
    let told = told.and_then(|(decision, all)| {
        Some((decision, all.into_iter().nth(usize::from(branch.index))?))
    });
    let unknown = (Proof::default(), branch.run.is_leased());
    let (proof, is_session) = told.as_ref().map_or(unknown, |(_, own)| own.clone());
    let ack = match &told {
        Some((Decision::Commit, _)) => {
            let _call = resource.calling(CallKind::Commit);
            tracing::warn!(%branch, "prepared again after its commit: was the server restored?");
            let commit = resource.participant.commit(branch.clone(), proof);
            recovery.isolation.commit_again(resource, &branch, commit).await
        }
        Some((Decision::Abort(_), _)) | None => {
            let _call = resource.calling(CallKind::Abort);
            resource.abort(branch.clone(), Proof::default(), is_session).await
        }
    };
    // A branch that must commit is ours, and is tried again until the node's database user has the
    // right to finish it.
    let commits = matches!(told, Some((Decision::Commit, _)));
    if !commits && matches!(ack, Ack::Broken(_)) && recovery.strays.give_up(resource, &branch).await
    {
        return false;
    }
    if told.is_none() {
        recovery.telemetry.metrics().orphan();
    }
    if ack != Ack::Finished {
        tracing::warn!(%branch, answer = %ack, "an orphaned branch is not finished yet");
    }
    ack == Ack::Finished
}

/// The decisions about `runs` in the log. Those of finished transactions count for as long as they
/// are kept, so that a branch from a restored backup is not rolled back against its decision.
/// `None` if a run has records, but no decision that can be read: it was pruned meanwhile, is still
/// open, or is damaged. The next search may find the decision.
async fn decided(
    recovery: &Recovery,
    search_runs: &OrphanSearchRuns,
    runs: BTreeSet<RunId>,
) -> Result<BTreeMap<RunId, Option<LoggedDecision>>, Rejected> {
    let recorded = recovery.runs.read(move |reader| {
        let mut recorded = BTreeMap::new();
        for run in runs {
            if let Some(name) = reader.marked(&Known::mark(run))? {
                recorded.insert(run, reader.stream(&name));
            }
        }
        Ok(recorded)
    });
    let told = |run: RunId, entries: Result<Vec<Entry>, LogError>| {
        // The node that holds an open transaction finishes it, and knows whether a cut or a loss
        // holds its calls back.
        let is_open = |entries| known_from(entries).is_none_or(|known| !known.finished);
        // A leased run can have become active since it was looked for.
        if (search_runs.has_other_holders() || run.is_leased())
            && entries.as_deref().is_ok_and(is_open)
        {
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

/// The decision about a run, and the proofs of its branches.
fn decision(run: RunId, entries: &[Entry]) -> Option<LoggedDecision> {
    told(&known_from(entries).filter(|known| known.run == run)?)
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
            decision_if_finished(saved, &live, &branch).map(|(decision, _)| decision)
        };
        assert_eq!(told(&saved, run, 0), Some(Decision::Commit));
        assert_eq!(told(&saved, run, 1), None, "it is being told");
        assert_eq!(told(&saved, RunId { number: 37, ..run }, 0), None, "of another run");
        let known = saved.known.as_mut().expect("it is decided");
        let reason = "seen".into();
        known.branches[0].fate = Fate::Resolved { committed: false, open: false, reason };
        assert_eq!(told(&saved, run, 0), None, "an operator has declared it otherwise");
        saved.known.as_mut().expect("it is decided").finished = true;
        saved.apply(&Record::Found { branch: 0, committed: true, detail: "marked".into() });
        assert_eq!(told(&saved, run, 1), Some(Decision::Commit), "it was opened again");
    }
}
