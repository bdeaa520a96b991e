//! Carries out `handfast loss end`, with which an operator commits or rolls back the prepared
//! branches of a run whose decision the log may have lost. Those branches keep their locks until
//! then. Unless the operator insists, the command is refused if it could give the branches of one
//! run different outcomes.
//!
//! The node never does this by itself, not even if a branch of the run has committed: a person may
//! have committed that one, or have made up for the others by hand.

use std::sync::Arc;

use futures_util::future::join_all;
use handfast_core::{
    id::{BranchId, RunId},
    transaction::Decision,
    vote::{Ack, Proof},
};
use handfast_node_base::problem::{Problem, codes};
use handfast_wire as wire;

use super::{at, committed_branches_of, preparing_resources};
use crate::{
    execution::within,
    model::{CallKind, Rejected, replay},
    recovery::Recovery,
    resources::Resource,
};

impl Recovery {
    /// Commits or rolls back all prepared branches of the run of `branch`.
    pub(crate) async fn end_lost(
        self: &Arc<Self>,
        branch: BranchId,
        (commits, anyway): (bool, bool),
        reason: String,
    ) -> Result<wire::EndedBranches, Problem> {
        let recovery = Arc::clone(self);
        // A task of its own, so that no run is ended in part because the caller goes away.
        let ended = self.role.in_task(async move {
            let recovery = &recovery;
            let run = branch.run;
            let _one = recovery.runs.loss().ending.lock().await;
            let logged = recovery.logged_commit(&branch).await?;
            let (prepared, mut left) = prepared_branches_of(recovery, run).await;
            if !anyway {
                check_evidence(recovery, run, commits, logged, &left).await?;
                if commits && !logged && prepared.iter().all(|(_, id)| id.index > 0) {
                    check_leased_commit(recovery, run).await?;
                }
            }
            if prepared.is_empty() && left.is_empty() {
                let detail = format!("no branch of the run of {branch} is prepared");
                let cure =
                    "They have ended already, or the id is wrong: see `handfast loss status`.";
                return Err(Problem::new(&codes::NO_SUCH_BRANCH, detail).cure(cure));
            }
            recovery.role.ownership().confirm().await?;
            tracing::warn!(%branch, commits, anyway, reason, "an operator ends a lost run");
            let mut result = wire::EndedBranches::default();
            let mut is_against = false;
            for (resource, id) in prepared {
                let name = at(&id, &resource.name);
                if is_against {
                    left.push(format!("{name}: another branch has just ended the other way"));
                    continue;
                }
                match end(&resource, id, commits).await {
                    Ack::Finished => result.ended.push(name),
                    ack => {
                        // Its application may have had the decision before the loss.
                        is_against = !anyway && matches!(ack, Ack::Heuristic(_));
                        left.push(format!("{name}: {ack}"));
                    }
                }
            }
            result.left = left;
            Ok(result)
        });
        ended.await.unwrap_or_else(|| Err(Rejected::Stopping.into()))
    }

    /// Whether the log has a decision to commit the run. Refuses a run that the node ends itself.
    async fn logged_commit(&self, branch: &BranchId) -> Result<bool, Problem> {
        self.runs.read_held().await?;
        let gid = self.runs.gid_of(branch.run).await?;
        if branch.cluster != *self.runs.cluster()
            || !self.runs.loss().is_unclear(gid.as_deref(), branch.run)
        {
            let detail = format!("the log of this node has lost no decision about {branch}");
            let cure = "Use an id from `handfast loss status`. For others, see `handfast tx`.";
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure));
        }
        let Some(gid) = gid else { return Ok(false) };
        let known = match self.role.holds(&gid) {
            true => self.runs.known(&gid).await?,
            false => replay(&self.runs.entries(&gid).await?).ok_or(Rejected::Damaged)?.known,
        };
        Ok(known.is_some_and(|known| known.decision == Some(Decision::Commit)))
    }
}

/// The prepared branches of a run, and the reason for each resource that could not be asked.
pub(super) async fn prepared_branches_of(
    recovery: &Recovery,
    run: RunId,
) -> (Vec<(Arc<Resource>, BranchId)>, Vec<String>) {
    let asked =
        preparing_resources(recovery).map(async |resource| (resource, resource.scan().await));
    let mut prepared = Vec::new();
    let mut silent = Vec::new();
    for (resource, found) in join_all(asked).await {
        // Another node may have claimed it.
        let found = found.map_err(|fault| fault.0);
        match found.and_then(|found| resource.down().map_or(Ok(found.own), Err)) {
            Ok(own) => {
                let of_run = own.into_iter().filter(|(id, _)| id.run == run);
                prepared.extend(of_run.map(|(id, _)| (Arc::clone(resource), id)));
            }
            Err(why) => silent.push(format!("`{}` was not asked: {why}", resource.name)),
        }
    }
    (prepared, silent)
}

/// Refuses to end a run if that may leave its branches with different ends.
async fn check_evidence(
    recovery: &Recovery,
    run: RunId,
    commits: bool,
    is_commit_logged: bool,
    silent: &[String],
) -> Result<(), Problem> {
    let mut silent = silent.to_vec();
    if !commits {
        silent.extend(recovery.isolation.leases().prevent_lost_decision(run).await);
        let (mut siblings, untold) = committed_branches_of(recovery, &[run]).await;
        let sibling = siblings.remove(&run).map(|sibling| format!("{sibling} has committed"));
        let logged = is_commit_logged.then(|| "the log has a decision to commit it".to_owned());
        if let Some(evidence) = sibling.or(logged) {
            let detail = format!("the run must not be rolled back: {evidence}");
            let cure = "Commit it. If you have undone the rest by hand, add `anyway`.";
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure));
        }
        silent.extend(untold);
    }
    let Some(why) = silent.first() else { return Ok(()) };
    let cure = "Nothing was ended. Repeat it when all resources answer, or add `anyway`.";
    Err(Problem::new(&codes::UNREACHABLE, why.as_str()).cure(cure))
}

/// Refuses to commit a leased run whose first branch is neither prepared nor committed.
async fn check_leased_commit(recovery: &Recovery, run: RunId) -> Result<(), Problem> {
    if !run.is_leased() || committed_branches_of(recovery, &[run]).await.0.contains_key(&run) {
        return Ok(());
    }
    let detail = "the run must not be committed: its first branch is neither prepared nor marked";
    let cure = "Roll it back. If you have done the rest by hand, add `anyway`.";
    Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure))
}

/// Commits or rolls back one prepared branch.
pub(super) async fn end(resource: &Resource, id: BranchId, commits: bool) -> Ack {
    let _call = resource.calling(if commits { CallKind::Commit } else { CallKind::Abort });
    let ack = within(match commits {
        true => resource.participant.commit(id, Proof::default()),
        false => resource.participant.abort(id, Proof::default()),
    });
    let ack = ack.await;
    // The resource still shows the numbers from before.
    let _ = resource.scan().await;
    ack
}
