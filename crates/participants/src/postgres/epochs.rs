//! The [claim by epoch](crate::epochs): one row of the marker table, with the epoch as its gid.

use std::collections::HashSet;

use handfast_core::id::{BranchId, RunId};
use tokio::time::{Instant, sleep};

use super::{
    Postgres,
    errors::Fault,
    marker::{note, rows},
    session::Session,
};
use crate::{
    Asked, Epoch, EpochClaim, Sharing,
    branches::Branches,
    epochs::{ENDED_PAUSE, ENDED_WITHIN},
};

/// The backends of our user. One that waits for a synchronous standby has done all, and is left to
/// that.
const OURS: &str = "FROM pg_stat_activity WHERE datname = current_database() \
                    AND usename = session_user AND wait_event IS DISTINCT FROM 'SyncRep'";

impl Session {
    /// The epochs that the database keeps: one, unless the table lacks its key.
    pub(super) async fn epochs(&self) -> Result<Vec<Epoch>, Fault> {
        let Ok(table) = &self.table else { return Ok(Vec::new()) };
        let look = format!("SELECT gid FROM {table} WHERE branch = '{}'", self.epoch_key());
        let answers = self.client().simple_query(&look).await?;
        Ok(rows(&answers).filter_map(|row| Epoch::parse(row.get(0)?)).collect())
    }

    /// See [`crate::Participant::claim_epoch`]. `branches` are those of this node.
    pub(super) async fn claim_epoch<S>(
        &self,
        (ours, replaces): (Epoch, &[Epoch]),
        branches: &Branches<S>,
    ) -> Result<EpochClaim, Fault> {
        let mut kept = self.epochs().await?;
        if kept != [ours]
            && ours.kept_out_by(&kept, replaces).is_empty()
            && let Ok(table) = &self.table
            && self.takes_writes().await?
        {
            // Our user needs no right to update. All is one message, so a pause holds no lock.
            let key = self.epoch_key();
            let delete =
                |old| format!("DELETE FROM {table} WHERE branch = '{key}' AND gid = '{old}'; ");
            let deletes: String = kept.iter().map(delete).collect();
            let replace = format!(
                "{deletes}INSERT INTO {table} (branch, gid) VALUES ('{key}', '{ours}') \
                 ON CONFLICT DO NOTHING"
            );
            // If it is not written, the next claim tries again.
            note(self.client(), &replace).await?;
            kept = self.epochs().await?;
        }
        let others = ours.kept_out_by(&kept, replaces);
        if !others.is_empty() {
            return Ok(EpochClaim::Others(others));
        }
        if self.shared.marks.starts.is_alone() {
            self.end_others(|branch| branch.run.epoch < ours.number, branches).await?;
        }
        Ok(EpochClaim::Ours)
    }

    /// Ends the backends of other processes that work on some branches, and waits for that.
    async fn end_others<S>(
        &self,
        is_meant: impl Fn(&BranchId) -> bool,
        branches: &Branches<S>,
    ) -> Result<(), Fault> {
        let since = Instant::now();
        loop {
            let mut others = self.at_work(branches).await?;
            others.retain(&is_meant);
            if others.is_empty() || !self.end_work(&others).await? || since.elapsed() > ENDED_WITHIN
            {
                return Ok(());
            }
            sleep(ENDED_PAUSE).await;
        }
    }

    /// The branches on which other processes work. This one may continue a run of another.
    async fn at_work<S>(&self, branches: &Branches<S>) -> Result<Vec<BranchId>, Fault> {
        let cluster = &self.shared.marks.cluster;
        let list = format!(
            "SELECT application_name {OURS} AND starts_with(application_name, '{}{cluster}_')",
            BranchId::PREFIX
        );
        let mut own: HashSet<_> = branches.active().into_iter().collect();
        let answers = self.client().simple_query(&list).await?;
        own.extend(branches.active());
        let listed = rows(&answers).filter_map(|row| BranchId::parse(row.get(0)?));
        Ok(listed.filter(|branch| !own.contains(branch)).collect())
    }

    /// False if our user may not.
    async fn end_work(&self, branches: &[BranchId]) -> Result<bool, Fault> {
        let names: Vec<_> = branches.iter().map(|branch| format!("'{branch}'")).collect();
        let end = format!(
            "SELECT pg_terminate_backend(pid) {OURS} AND application_name IN ({})",
            names.join(", ")
        );
        match self.client().batch_execute(&end).await.map_err(Fault::from) {
            // Without the right to end them, only their rows must wait.
            Err(Fault::Refused { .. }) => Ok(false),
            ended => ended.map(|()| true),
        }
    }

    fn epoch_key(&self) -> String {
        format!("epoch_{}", self.shared.marks.cluster)
    }
}

impl Sharing for Postgres {
    fn know_epochs(&self, last: u32) {
        self.pool.shared.marks.starts.know(last);
        self.steps.starts.know(last);
    }

    fn read_claim(&self) -> Asked<'_, EpochClaim> {
        Box::pin(self.ask(async |session: &Session| {
            Ok(match self.claimer.holder(session.client()).await? {
                Some(holder) => EpochClaim::Session(holder),
                None => EpochClaim::of(session.epochs().await?),
            })
        }))
    }

    fn limit_connections(&self, most: usize) {
        self.pool.limit(most.min(self.connections_max));
    }

    fn at_work(&self) -> Asked<'_, Vec<BranchId>> {
        Box::pin(self.ask(async |session: &Session| session.at_work(&self.branches).await))
    }

    fn let_go(&self, has_left: &dyn Fn(RunId) -> bool) {
        self.branches.let_go(has_left);
    }

    fn end_sessions(&self, _: Vec<u32>, branches: Vec<BranchId>) -> Asked<'_, ()> {
        if branches.is_empty() {
            return Box::pin(async { Ok(()) });
        }
        Box::pin(self.ask(async move |session: &Session| {
            session.end_others(|branch| branches.contains(branch), &self.branches).await
        }))
    }
}
