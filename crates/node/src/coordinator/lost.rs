//! What the resources show of the time that the log has lost, and of a log that is not here.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use handfast_core::{id::BranchId, transaction::Known};
use handfast_log::ListQuery;
use handfast_participants::{Finding, InDoubt, Level};
use handfast_wire as wire;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::{Coordinator, Inner, Rejected, resource::Resource};

/// Most entries of one list.
pub(super) const LISTED_MAX: usize = 1_000;
/// Most marks that are read from one database.
const MARKS_MAX: usize = 50_000;
/// Marks are read from so long before the loss: a transaction is in the log only when it is
/// decided, and the database has a clock of its own.
const EARLIER_MS: u64 = 60_000;
/// Most time for a resource to answer.
const WITHIN: Duration = Duration::from_secs(5);

impl Coordinator {
    /// Adds the branches of transactions that the log lacks.
    pub(crate) async fn add_lost(&self, loss: &mut wire::Loss) -> Result<(), Rejected> {
        let inner = &self.inner;
        let Some(position) = inner.loss.position() else { return Ok(()) };
        if loss.from_ms.is_none() && loss.until_ms.is_some() {
            let query = ListQuery { before: Some(position), limit: 1, ..ListQuery::default() };
            let last = inner.read(move |reader| reader.list(&query)).await?;
            loss.from_ms = last.lines.first().map(|line| line.changed_at_ms);
        }
        let since_ms = loss.from_ms.unwrap_or_default().saturating_sub(EARLIER_MS);
        let resources = inner.resources.values().filter(|resource| !resource.can.takes_calls);
        let asked = resources.map(async |resource| {
            let asked = async {
                let prepared = resource.scan().await?.own;
                let marks = resource.participant.marks_since(since_ms, MARKS_MAX).await;
                marks.map(|marks| (prepared, marks))
            };
            let found = timeout(WITHIN, asked).await.map_err(|_| "it is too slow".to_owned());
            (&resource.name, found.and_then(|found| found.map_err(|fault| fault.0)))
        });
        for (resource, found) in join_all(asked).await {
            let (prepared, marks) = match found {
                Ok(found) => found,
                Err(why) => {
                    loss.incomplete.push(format!("`{resource}` was not asked: {why}"));
                    continue;
                }
            };
            let is_cut = marks.last().is_some_and(|(last, _)| inner.loss.is_before(last.run));
            let is_cut = is_cut && marks.len() == MARKS_MAX;
            let prepared = unknown(inner, prepared.into_iter().map(|(id, _)| (id, None))).await?;
            let marks = unknown(inner, marks.into_iter().map(|(id, gid)| (id, Some(gid)))).await?;
            if is_cut || prepared.len().max(marks.len()) > LISTED_MAX {
                loss.incomplete.push(format!("`{resource}` may have more than are listed"));
            }
            let all =
                [prepared, marks].into_iter().flat_map(|all| all.into_iter().take(LISTED_MAX));
            loss.branches.extend(all.map(|(id, gid)| wire::LostBranch {
                resource: resource.clone(),
                id: id.to_string(),
                committed: gid.is_some(),
                gid,
            }));
        }
        if loss.held.len() == LISTED_MAX {
            loss.incomplete.push("more may be held: see `handfast tx ls --state stuck`".into());
        }
        Ok(())
    }
}

/// Those branches that are from before the loss, and whose runs the log lacks.
async fn unknown(
    inner: &Inner,
    branches: impl Iterator<Item = (BranchId, Option<String>)>,
) -> Result<Vec<(BranchId, Option<String>)>, Rejected> {
    let before: Vec<_> = branches.filter(|(id, _)| inner.loss.is_before(id.run)).collect();
    let unknown = inner.read(move |reader| {
        let mut unknown = Vec::new();
        for branch in before {
            if reader.marked(&Known::mark(branch.0.run))?.is_none() {
                unknown.push(branch);
            }
        }
        Ok(unknown)
    });
    unknown.await
}

/// The branches of other clusters that were prepared at this start, by resource. If they stay so,
/// they may be this node's own: a node on an empty directory begins a new cluster.
#[derive(Default)]
pub(super) struct Strangers(Mutex<BTreeMap<String, AtStart>>);

#[derive(Default)]
struct AtStart {
    branches: BTreeSet<BranchId>,
    is_logged: bool,
}

impl Strangers {
    /// Handles the result of a search. A branch of a living node has ended by the second one.
    pub(super) async fn searched(&self, inner: &Inner, resource: &Arc<Resource>, found: &InDoubt) {
        let name = &resource.name;
        let is_due = self.0.lock().get(name).map(|known| !known.is_logged);
        match is_due {
            None => {
                let branches = match found.foreign {
                    0 => Some(BTreeSet::new()),
                    _ => prepared(inner, resource).await,
                };
                let first = branches.map(|branches| AtStart { branches, is_logged: false });
                self.0.lock().extend(first.map(|first| (name.clone(), first)));
            }
            Some(true) => {
                if let Some(Finding { message, cure, .. }) = self.finding(inner, resource).await {
                    tracing::warn!(resource = name, "{message}: {cure}");
                }
                self.0.lock().entry(name.clone()).or_default().is_logged = true;
            }
            Some(false) => {}
        }
    }

    /// The warning about those that are still prepared.
    pub(super) async fn finding(&self, inner: &Inner, resource: &Resource) -> Option<Finding> {
        let at_start = self.0.lock().get(&resource.name)?.branches.clone();
        if at_start.is_empty() {
            return None;
        }
        let now = prepared(inner, resource).await?;
        let first = at_start.intersection(&now).next()?;
        let (count, other) = (at_start.intersection(&now).count(), &first.cluster);
        Some(Finding {
            level: Level::Warning,
            code: "other_cluster",
            message: format!(
                "branches of another cluster of Handfast have been prepared since before this node \
                 started: {count}, such as {first}"
            ),
            cure: format!(
                "if this node should be `{other}`, and not `{}`, its data directory is empty or \
                 the wrong one: stop it, and mount the right one. Otherwise start the node of \
                 `{other}`. If its data is gone, see \"A lost log\" in docs/how-to/recover.md",
                inner.cluster
            ),
        })
    }
}

async fn prepared(inner: &Inner, resource: &Resource) -> Option<BTreeSet<BranchId>> {
    let all = timeout(WITHIN, resource.participant.all_prepared()).await.ok()?.ok()?;
    Some(all.into_iter().filter(|branch| branch.cluster != inner.cluster).collect())
}
