//! Leased runs whose lease the node does not have any more.

use std::sync::Arc;

use handfast_core::{
    id::{BranchId, RunId},
    vote::{Ack, Proof},
};

use super::{Leases, Resource};

impl Leases {
    /// Keeps the first database of a run from deciding, after its lease was lost with the log.
    pub(crate) async fn bar_lost(&self, run: RunId) -> Vec<String> {
        // The settings of its time may have let any of them decide.
        let databases = if run.is_leased() { self.databases() } else { Vec::new() };
        self.bar_first(run, &databases).await
    }

    /// Makes sure that no database has decided to commit an orphan, or will. That can only be if
    /// the document of leases was lost. The error says why the orphan must stay.
    pub(crate) async fn check_undecided(&self, orphan: &BranchId) -> Result<(), String> {
        if !orphan.run.is_leased() || orphan.index != 1 {
            return Ok(());
        }
        let mut deciders = self.databases();
        deciders.retain(|resource| resource.may_decide);
        self.bar_first(orphan.run, &deciders).await.pop().map_or(Ok(()), Err)?;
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
    async fn bar_first(&self, run: RunId, databases: &[Arc<Resource>]) -> Vec<String> {
        let (first, mut silent) = (self.runs.branch_id(run, 0), Vec::new());
        for resource in databases {
            let prepared = self.ask(&resource.name, |it| Some(it.participant.all_prepared())).await;
            if prepared.is_ok_and(|all| all.contains(&first)) {
                continue;
            }
            let ack = resource.abort(first.clone(), Proof::default(), true).await;
            // The caller finds the mark of one that has committed.
            if !matches!(ack, Ack::Finished | Ack::Heuristic(_)) {
                silent.push(format!("`{}` may still commit {first}: {ack}", resource.name));
            }
        }
        silent
    }
}
