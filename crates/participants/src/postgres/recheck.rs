//! Checks a refusal of [keyed statements](crate::keyed).
//!
//! PostgreSQL waits only for a row that a statement's snapshot has and that matches there. It
//! checks a new row's constraints before it waits, and after the wait it does not look for a row
//! that was inserted meanwhile. So at read committed a refusal may be true of no state at all. At
//! repeatable read it is true of the snapshot, or else a serialization failure.

use std::time::Duration;

use handfast_core::{
    vote::Vote,
    work::{Isolation, Sql, Work},
};

use super::Postgres;
use crate::{Branch, Prepared, refusal, sql::Way};

impl Postgres {
    /// See [`crate::Participant::recheck`]. It never commits, because the branch's own level may be
    /// another one.
    pub(super) async fn run_on_one_snapshot(
        &self,
        branch: Branch,
        sql: Sql,
        within: Duration,
    ) -> Prepared {
        let sql = Sql { isolation: Some(Isolation::RepeatableRead), ..sql };
        self.branches.renew(&branch.id);
        match self.run_and_undo(&branch, sql, within).await {
            Ok(()) => {}
            Err(Prepared { vote: Vote::No(why), .. }) if why.code == refusal::SERIALIZATION => {}
            Err(refused) => return refused,
        }
        self.branches.renew(&branch.id);
        Prepared { vote: Vote::ReadOnly, rows: Vec::new() }
    }

    async fn run_and_undo(
        &self,
        branch: &Branch,
        sql: Sql,
        within: Duration,
    ) -> Result<(), Prepared> {
        let (sql, mut working) = self.branches.start(&branch.id, Work::Sql(sql))?;
        // A held branch is not prepared, and has its deferred constraints checked.
        let worked = working.run(self.work(branch, &sql, within, Way::HOLD)).await;
        let (lease, _) = worked.map_err(Prepared::lost)??;
        // Awaited, so that the next attempt does not wait for these locks. If it fails, dropping
        // the session rolls it back.
        let undone = working.run(lease.session.end("ROLLBACK")).await.map_err(Prepared::lost)?;
        if let Ok((_, cleaning)) = undone {
            self.pool.give_back(lease, Some(cleaning));
        }
        Ok(())
    }
}
