//! The calls between nodes that reconciliation needs in a spread cluster. Only the owner (leader)
//! compares the log with the marks in the databases, but an open transaction's progress is in the
//! memory of the share that holds it. So the owner asks the holders which branches have finished,
//! and tells them which differ. A share in turn tells the owner when it sees that a database's
//! server has changed.

use std::sync::Arc;

use handfast_node_base::{
    platform::cluster::node_calls::{Call, Members, To},
    problem::Problem,
};
use serde::{Deserialize, Serialize};

use super::{Difference, FinishedBranch, ended_in_memory, record};
use crate::{model::Rejected, recovery::Recovery};

/// Asks which branches of open transactions have finished at a resource.
#[derive(Serialize, Deserialize)]
pub(crate) struct EndedBranches {
    resource: String,
    /// Each gid, and when it changed last.
    open: Vec<(String, u64)>,
}

/// Tells which branches have ended otherwise than is known.
#[derive(Serialize, Deserialize)]
pub(crate) struct Differences {
    found: Vec<Difference>,
}

/// Tells the owner of another server, which may have come while there was no owner. The answer is
/// whether its data were compared back to that time.
#[derive(Serialize, Deserialize)]
pub(crate) struct ServerChanged {
    pub(crate) resource: String,
    pub(crate) server: String,
    /// When the previous server last answered.
    pub(crate) seen_at_ms: u64,
}

impl Call for EndedBranches {
    const NAME: &'static str = "ended-branches";
    const MAY_REPEAT: bool = true;
    type Response = Vec<FinishedBranch>;
}

impl Call for Differences {
    const NAME: &'static str = "differences";
    const MAY_REPEAT: bool = true;
    type Response = ();
}

impl Call for ServerChanged {
    const NAME: &'static str = "server-changed";
    const MAY_REPEAT: bool = true;
    type Response = bool;
}

pub(super) async fn ended(
    recovery: &Recovery,
    resource: &str,
    open: Vec<(String, u64)>,
) -> Result<Vec<FinishedBranch>, Rejected> {
    let call = |open| EndedBranches { resource: resource.into(), open };
    let here = |open: Vec<_>| async move { ended_in_memory(recovery, resource, &open).await };
    let answers = recovery.role.call_holders((open, |(gid, _)| gid), call, here).await?;
    Ok(all(answers)?.into_iter().flatten().collect())
}

pub(super) async fn tell(recovery: &Recovery, found: Vec<Difference>) -> Result<(), Rejected> {
    let here = |found: Vec<_>| async move { record(recovery, &found).await };
    let call = |found| Differences { found };
    all(recovery.role.call_holders((found, |one| &one.gid), call, here).await?).map(drop)
}

fn all<T>(answers: Vec<Result<T, Problem>>) -> Result<Vec<T>, Rejected> {
    answers.into_iter().collect::<Result<_, _>>().map_err(|problem| {
        tracing::warn!(why = problem.line(), "a share has not answered for a comparison");
        Rejected::Stopping
    })
}

/// A share reports a change with each search, until the owner has compared the data.
pub(crate) async fn report(recovery: Arc<Recovery>, members: Members, changed: ServerChanged) {
    let resource = changed.resource.clone();
    let server = changed.server.clone();
    let is_done = !recovery.servers.has_seen_one(&resource)
        || members.call(To::Owner, changed).await.unwrap_or(false);
    recovery.servers.compared(&resource, is_done.then_some(&*server));
}

impl Recovery {
    pub(crate) async fn ended_branches(
        &self,
        asked: EndedBranches,
    ) -> Result<Vec<FinishedBranch>, Problem> {
        let gids = || asked.open.iter().map(|(gid, _)| &**gid);
        self.role.check_holds(gids())?;
        let ended = ended_in_memory(self, &asked.resource, &asked.open).await?;
        // A transaction that has left meanwhile was skipped.
        self.role.check_holds(gids())?;
        Ok(ended)
    }

    pub(crate) async fn differences(&self, told: Differences) -> Result<(), Problem> {
        let gids = || told.found.iter().map(|one| &*one.gid);
        self.role.check_holds(gids())?;
        record(self, &told.found).await?;
        Ok(self.role.check_holds(gids())?)
    }

    pub(crate) fn server_changed(&self, told: &ServerChanged) -> bool {
        self.servers.compare_back_to(&told.resource, &told.server, told.seen_at_ms)
    }
}
