//! Handles a prepared branch whose session lease the node no longer has, because the log or the
//! document of leases was lost. Under a lease, the first database of a transaction may decide to
//! commit without the node. So before such a branch is rolled back, that database must be kept from
//! deciding, and must not have decided already. `recovery` calls this for orphans, and for an
//! operator's `handfast loss end`.

use std::sync::Arc;

use handfast_core::{
    id::{BranchId, RunId},
    vote::{Ack, Proof},
};

use super::{Leases, Resource};

impl Leases {
    /// Keeps the first database of a run from deciding, after its lease was lost with the log.
    /// Returns why some databases may still commit.
    pub(crate) async fn prevent_lost_decision(&self, run: RunId) -> Vec<String> {
        // The settings at the time of the lease may have let any database decide.
        let databases = if run.is_leased() { self.databases() } else { Vec::new() };
        self.prevent_first_commit(run, &databases).await
    }

    /// Makes sure that no database has decided to commit an orphan, or will. That can only be if
    /// the document of leases was lost. The error says why the orphan must stay.
    pub(crate) async fn check_undecided(&self, orphan: &BranchId) -> Result<(), String> {
        if !orphan.run.is_leased() || orphan.index != 1 {
            return Ok(());
        }
        let mut deciders = self.databases();
        deciders.retain(|resource| resource.may_decide);
        self.prevent_first_commit(orphan.run, &deciders).await.pop().map_or(Ok(()), Err)?;
        let first = self.runs.branch_id(orphan.run, 0);
        for Resource { name, .. } in deciders.iter().map(|resource| &**resource) {
            let wanted = vec![first.clone()];
            let marks = self.ask(name, |it| Some(it.participant.leasing()?.committed(wanted)));
            if !marks.await?.is_empty() {
                return Err(format!("`{name}` has committed {first}: commit this one by hand"));
            }
        }
        Ok(())
    }

    /// Returns why some of the databases may still commit the first branch.
    async fn prevent_first_commit(&self, run: RunId, databases: &[Arc<Resource>]) -> Vec<String> {
        let first = self.runs.branch_id(run, 0);
        let mut silent = Vec::new();
        for resource in databases {
            let prepared = self.ask(&resource.name, |it| Some(it.participant.all_prepared())).await;
            if prepared.is_ok_and(|all| all.contains(&first)) {
                continue;
            }
            let ack = resource.abort(first.clone(), Proof::default(), true).await;
            // If the branch has committed, the caller finds its mark.
            if !matches!(ack, Ack::Finished | Ack::Heuristic(_)) {
                silent.push(format!("`{}` may still commit {first}: {ack}", resource.name));
            }
        }
        silent
    }
}
