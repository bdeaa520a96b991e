//! What the node's searches ask, and the pruning that goes with them.

use std::collections::HashSet;

use handfast_core::{id::BranchId, vote::Proof};
use tokio::time::timeout;

use super::{
    Mysql,
    proof::Origin,
    sessions::{Session, Stopped},
    xa,
};
use crate::{InDoubt, Mark, marks::PRUNE_TIMEOUT};

impl Mysql {
    /// What is prepared.
    pub(super) async fn list(&self, session: &mut Session) -> Result<InDoubt, Stopped> {
        let prepared = xa::prepared(session).await?;
        let later = self.marker.later_start(session).await?;
        let server = Some(session.identity.to_string());
        let read_only = !session.takes_writes().await?;
        let mut found = InDoubt { server, later, read_only, ..InDoubt::default() };
        for branch in prepared {
            found.add(&self.marker.cluster, branch, None);
        }
        Ok(found)
    }

    /// Looks for the marks of committed branches. What is only prepared counts neither as there nor
    /// as missing.
    pub(super) async fn marks_there(
        &self,
        session: &mut Session,
        branches: &[(BranchId, Proof)],
    ) -> Result<Vec<Mark>, Stopped> {
        // In this order, a branch that is committed in between is found.
        let prepared: HashSet<_> = xa::prepared(session).await?.into_iter().flatten().collect();
        let found = self.marker.present(session, branches.iter().map(|(id, _)| id)).await?;
        let Some((present, others)) = found else {
            return Ok(vec![Mark::Unknown; branches.len()]);
        };
        let mark = |(id, proof): &(BranchId, Proof)| match Origin::parse(proof) {
            _ if present.contains(id) => Mark::Present,
            Some(origin)
                if !origin.is_expired(others.now_s)
                    && !origin.may_be_outside(&self.marker.table, others.born_s)
                    && !prepared.contains(id) =>
            {
                Mark::Missing
            }
            _ => Mark::Unknown,
        };
        Ok(branches.iter().map(mark).collect())
    }

    /// Removes old marks in the background, and looks for new tables that do not roll back.
    pub(super) fn prune(&self) {
        let (sessions, marker) = (self.sessions.clone(), self.marker.clone());
        let engines = self.engines.clone();
        self.sessions.background.spawn(timeout(self.finish_timeout + PRUNE_TIMEOUT, async move {
            let Ok(mut session) = sessions.alive().await else { return };
            if engines.read(&mut session).await.is_ok() && marker.prune(&mut session).await.is_ok()
            {
                session.give_back();
            }
        }));
    }
}
