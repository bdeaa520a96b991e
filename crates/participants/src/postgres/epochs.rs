//! The [claim by epoch](crate::epochs): one row of the marker table, with the epoch as its gid.

use handfast_core::id::BranchId;
use tokio::time::{Instant, sleep};

use super::{
    errors::Fault,
    marker::{note, rows},
    session::Session,
};
use crate::{
    Epoch, EpochClaim,
    branches::Branches,
    epochs::{ENDED_PAUSE, ENDED_WITHIN},
};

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
        let since = Instant::now();
        while self.end_earlier(ours, branches).await? && since.elapsed() < ENDED_WITHIN {
            sleep(ENDED_PAUSE).await;
        }
        Ok(EpochClaim::Ours)
    }

    /// Ends the backends that work on branches of earlier owners; false if there were none. One
    /// that waits for a synchronous standby has done all, and is left to that.
    async fn end_earlier<S>(&self, ours: Epoch, branches: &Branches<S>) -> Result<bool, Fault> {
        const OURS: &str = "FROM pg_stat_activity WHERE datname = current_database() \
                            AND usename = session_user AND wait_event IS DISTINCT FROM 'SyncRep'";
        let cluster = &self.shared.marks.cluster;
        let list = format!(
            "SELECT application_name {OURS} AND starts_with(application_name, '{}{cluster}_')",
            BranchId::PREFIX
        );
        let answers = self.client().simple_query(&list).await?;
        let listed = rows(&answers).filter_map(|row| BranchId::parse(row.get(0)?));
        let mut earlier: Vec<_> = listed.filter(|one| one.run.epoch < ours.number).collect();
        if !earlier.is_empty() {
            // This node may continue a run that an earlier one began.
            let active = branches.active();
            earlier.retain(|branch| !active.contains(branch));
        }
        if earlier.is_empty() {
            return Ok(false);
        }
        let names: Vec<_> = earlier.iter().map(|branch| format!("'{branch}'")).collect();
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
