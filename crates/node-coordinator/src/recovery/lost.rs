//! Finds the branches at the resources that the node's log lacks, after the log has lost its newest
//! records. The node cannot know the decisions about them, so it lists them for an operator in
//! `handfast loss status`: the prepared branches, and the committed ones, which it finds by their
//! marks (commit records). It also warns of prepared branches of another cluster, which may mean
//! that the node was started on an empty directory. The submodules guard requests and commands
//! after such a loss.

mod ending;
mod events;
pub(super) mod held;
mod repeats;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use handfast_core::{
    id::{BranchId, RunId},
    limits::BRANCHES_MAX,
    transaction::{Decision, Known},
    vote::Proof,
};
use handfast_log::ListQuery;
use handfast_participants::{Finding, InDoubt, Level, Mark};
use handfast_wire as wire;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::Recovery;
use crate::{
    model::{Rejected, known_from},
    resources::Resource,
    runs::LISTED_MAX,
};

/// Most marks that are read from one database.
const MARKS_MAX: usize = 50_000;
/// Marks are read from so long before the loss: a transaction is in the log only when it is
/// decided, and the database has a clock of its own.
const EARLIER_MS: u64 = 60_000;
/// Most runs of one list for which all resources are asked about committed branches.
const ASKED_MAX: usize = 20;
/// Most time for a resource to answer.
const WITHIN: Duration = Duration::from_secs(5);
/// A branch of another cluster that stays prepared for this long has probably lost its node.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

impl Recovery {
    /// Whether branches of another cluster have stayed prepared at a resource since this start.
    pub(crate) fn has_abandoned_branches(&self, resource: &str) -> bool {
        self.other_clusters.0.lock().get(resource).is_some_and(|it| it.is_abandoned)
    }

    /// Adds the branches whose decision the log lacks.
    pub(crate) async fn add_lost(&self, loss: &mut wire::Loss) -> Result<(), Rejected> {
        let Some(position) = self.runs.loss().position() else { return Ok(()) };
        if loss.from_ms.is_none() && loss.until_ms.is_some() {
            let query = ListQuery { before: Some(position), limit: 1, ..ListQuery::default() };
            let last = self.runs.read(move |reader| reader.list(&query)).await?;
            loss.from_ms = last.lines.first().map(|line| line.changed_at_ms);
        }
        let since_ms = loss.from_ms.unwrap_or_default().saturating_sub(EARLIER_MS);
        let mut prepared = Vec::new();
        let mut committed = Vec::<wire::LostBranch>::new();
        let asked = preparing_resources(self).map(async |resource| {
            let asked = async {
                let prepared = resource.scan().await?.own;
                let marks = resource.participant.marks_since(since_ms, MARKS_MAX).await;
                marks.map(|marks| (prepared, marks))
            };
            let found = timeout(WITHIN, asked).await.map_err(|_| "it is too slow".to_owned());
            (&resource.name, found.and_then(|found| found.map_err(|fault| fault.0)))
        });
        let mut marked = CommittedByRun::new();
        for (resource, found) in join_all(asked).await {
            let (own, marks) = match found {
                Ok(found) => found,
                Err(why) => {
                    loss.incomplete.push(format!("`{resource}` was not asked: {why}"));
                    continue;
                }
            };
            let is_cut = marks.last().is_some_and(|(last, _)| self.runs.loss().is_before(last.run));
            let is_cut = is_cut && marks.len() == MARKS_MAX;
            marked.extend(marks.iter().map(|(id, gid)| (id.run, (gid.clone(), at(id, resource)))));
            let own = self.runs.unclear(own).await?;
            let marks = commits_not_in_log(self, marks).await?;
            if is_cut || own.len().max(marks.len()) > LISTED_MAX {
                loss.incomplete.push(format!("`{resource}` may have more than are listed"));
            }
            let own = own.into_iter().take(LISTED_MAX);
            prepared.extend(own.map(|(id, gid)| (id.run, lost_branch(resource, &id, gid))));
            committed.extend(marks.into_iter().take(LISTED_MAX).map(|(id, gid)| {
                wire::LostBranch { committed: true, ..lost_branch(resource, &id, Some(gid)) }
            }));
        }
        for (run, branch) in held::committed(self, &mut loss.incomplete).await? {
            let sibling = format!("{} at `{}`", branch.id, branch.resource);
            marked.entry(run).or_insert((branch.gid.clone().unwrap_or_default(), sibling));
            if committed.iter().all(|there| there.id != branch.id) {
                committed.push(branch);
            }
        }
        add_prepared(self, loss, prepared, &marked).await;
        loss.branches.extend(committed);
        events::add_committed(self, loss, &marked).await?;
        loss.incomplete.extend(held::warnings(self, loss.held.clone()).await?);
        if loss.held.len() == LISTED_MAX {
            loss.incomplete.push("more may be held: see `handfast tx ls --state stuck`".into());
        }
        Ok(())
    }
}

/// By run: its gid, and a branch whose mark is in a database.
type CommittedByRun = BTreeMap<RunId, (String, String)>;

/// Adds prepared branches, run by run, each with the evidence that its run has committed.
async fn add_prepared(
    recovery: &Recovery,
    loss: &mut wire::Loss,
    mut prepared: Vec<(RunId, wire::LostBranch)>,
    marked: &CommittedByRun,
) {
    prepared.sort_by_key(|(run, _)| *run);
    let runs = prepared.iter().map(|(run, _)| *run).filter(|run| !marked.contains_key(run));
    let runs: BTreeSet<_> = runs.collect();
    if runs.len() > ASKED_MAX {
        let more = "more runs may have committed branches: end the first ones, and look again";
        loss.incomplete.push(more.into());
    }
    // The event store tells of committed branches only if it is asked for each.
    let runs: Vec<_> = runs.into_iter().take(ASKED_MAX).collect();
    let (siblings, silent) = committed_branches_of(recovery, &runs).await;
    loss.incomplete.extend(silent);
    for (run, mut branch) in prepared {
        let (gid, sibling) = marked.get(&run).cloned().unzip();
        branch.gid = branch.gid.or(gid);
        branch.committed_sibling = sibling.or_else(|| siblings.get(&run).cloned());
        loss.branches.push(branch);
    }
}

/// A committed branch of each of these runs that has left a mark, and why resources did not tell.
async fn committed_branches_of(
    recovery: &Recovery,
    runs: &[RunId],
) -> (BTreeMap<RunId, String>, Vec<String>) {
    let (found, silent) =
        find_marks_at(recovery, preparing_resources(recovery).collect(), runs).await;
    (found.iter().map(|(resource, id)| (id.run, at(id, &resource.name))).collect(), silent)
}

/// The branches of these runs that have left marks at these resources, and why some did not tell.
async fn find_marks_at(
    recovery: &Recovery,
    resources: Vec<&Arc<Resource>>,
    runs: &[RunId],
) -> (Vec<(Arc<Resource>, BranchId)>, Vec<String>) {
    let of_run = |run: &RunId| {
        let run = *run;
        (0..=u8::MAX).take(BRANCHES_MAX).map(move |index| recovery.runs.branch_id(run, index))
    };
    let ids: Vec<_> = runs.iter().flat_map(of_run).collect();
    let asked = resources.into_iter().filter(|_| !ids.is_empty()).map(async |resource| {
        let asked = ids.iter().map(|id| (id.clone(), Proof::default())).collect();
        let marks = timeout(WITHIN, resource.participant.marks(asked)).await;
        let marks = marks.map_err(|_| "it is too slow".to_owned());
        (resource, marks.and_then(|marks| marks.map_err(|fault| fault.0)))
    });
    let mut found = Vec::new();
    let mut silent = Vec::new();
    for (resource, marks) in join_all(asked).await {
        match marks {
            Ok(marks) => {
                let present = ids.iter().zip(marks).filter(|(_, mark)| *mark == Mark::Present);
                found.extend(present.map(|(id, _)| (Arc::clone(resource), id.clone())));
            }
            Err(why) => {
                let resource = &resource.name;
                silent.push(format!("`{resource}` did not list its committed branches: {why}"));
            }
        }
    }
    (found, silent)
}

/// The warning about prepared branches that only an operator can end.
pub(crate) async fn finding(recovery: &Recovery, resource: &Resource) -> Option<Finding> {
    recovery.runs.loss().position().filter(|_| !resource.can.takes_calls)?;
    let lost = recovery.runs.unclear(resource.participant.in_doubt().await.ok()?.own).await.ok()?;
    let count = lost.len();
    let (first, _) = lost.first()?;
    Some(Finding {
        level: Level::Warning,
        code: "lost_branches",
        message: format!(
            "branches are prepared, and keep their locks, because the node's log may have lost \
             their decision: {count}, such as {first}"
        ),
        cure: "read `handfast loss status`, then use `handfast loss end`".into(),
    })
}

/// The resources at which branches are prepared.
fn preparing_resources(recovery: &Recovery) -> impl Iterator<Item = &Arc<Resource>> {
    recovery.resources.values().filter(|resource| !resource.can.takes_calls)
}

/// Names a branch and its resource, for a message.
fn at(branch: &BranchId, resource: &str) -> String {
    format!("{branch} at `{resource}`")
}

fn lost_branch(resource: &str, id: &BranchId, gid: Option<String>) -> wire::LostBranch {
    wire::LostBranch { resource: resource.into(), id: id.to_string(), gid, ..Default::default() }
}

/// Keeps the branches that are from before the loss, and whose runs the log lacks or has not
/// committed.
async fn commits_not_in_log(
    recovery: &Recovery,
    mut before: Vec<(BranchId, String)>,
) -> Result<Vec<(BranchId, String)>, Rejected> {
    before.retain(|(id, _)| recovery.runs.loss().is_before(id.run));
    let is_held = |(id, gid): &(BranchId, String)| recovery.runs.loss().holds(gid, id.run);
    let before: Vec<_> = before.into_iter().map(|branch| (is_held(&branch), branch)).collect();
    let unknown = recovery.runs.read(move |reader| {
        let mut unknown = Vec::new();
        for (is_held, branch) in before {
            let is_unknown = match reader.marked(&Known::mark(branch.0.run))? {
                Some(gid) if is_held => known_from(&reader.stream(&gid)?)
                    .is_none_or(|known| known.decision != Some(Decision::Commit)),
                gid => gid.is_none(),
            };
            if is_unknown {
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
pub(crate) struct ForeignClusterBranches(Mutex<BTreeMap<String, PreparedAtStart>>);

struct PreparedAtStart {
    branches: BTreeSet<BranchId>,
    found_at: Instant,
    is_logged: bool,
    is_abandoned: bool,
}

impl PreparedAtStart {
    fn new(branches: BTreeSet<BranchId>) -> Self {
        Self { branches, found_at: Instant::now(), is_logged: false, is_abandoned: false }
    }

    /// Forgets the branches that have ended.
    fn keep_prepared(&mut self, prepared: &BTreeSet<BranchId>, now: Instant) {
        self.branches.retain(|branch| prepared.contains(branch));
        self.is_abandoned = !self.branches.is_empty() && now >= self.found_at + ABANDONED_AFTER;
    }
}

impl ForeignClusterBranches {
    /// Handles the result of a search. A branch of a living node has ended by the second search.
    pub(crate) async fn searched(
        &self,
        recovery: &Recovery,
        resource: &Arc<Resource>,
        found: &InDoubt,
    ) {
        let name = &resource.name;
        let is_due = self.0.lock().get(name).map(|known| !known.is_logged);
        match is_due {
            None => {
                let branches = match found.foreign {
                    0 => Some(BTreeSet::new()),
                    _ => foreign_prepared(recovery, resource).await,
                };
                let first = branches.map(PreparedAtStart::new);
                self.0.lock().extend(first.map(|first| (name.clone(), first)));
            }
            Some(true) => {
                if let Some(Finding { message, cure, .. }) = self.finding(recovery, resource).await
                {
                    tracing::warn!(resource = name, "{message}: {cure}");
                }
                self.0.lock().entry(name.clone()).and_modify(|known| known.is_logged = true);
            }
            Some(false) => {
                let has_any = self.0.lock().get(name).is_some_and(|it| !it.branches.is_empty());
                if has_any && let Some(still) = foreign_prepared(recovery, resource).await {
                    let now = Instant::now();
                    self.0
                        .lock()
                        .entry(name.clone())
                        .and_modify(|it| it.keep_prepared(&still, now));
                }
            }
        }
    }

    /// The warning about the branches of other clusters that are still prepared.
    pub(crate) async fn finding(
        &self,
        recovery: &Recovery,
        resource: &Resource,
    ) -> Option<Finding> {
        let at_start = self.0.lock().get(&resource.name)?.branches.clone();
        if at_start.is_empty() {
            return None;
        }
        let now = foreign_prepared(recovery, resource).await?;
        let first = at_start.intersection(&now).next()?;
        let count = at_start.intersection(&now).count();
        let other = &first.cluster;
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
                recovery.runs.cluster()
            ),
        })
    }
}

async fn foreign_prepared(recovery: &Recovery, resource: &Resource) -> Option<BTreeSet<BranchId>> {
    let all = timeout(WITHIN, resource.participant.all_prepared()).await.ok()?.ok()?;
    Some(all.into_iter().filter(|branch| branch.cluster != *recovery.runs.cluster()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_branch_that_stays_prepared_is_abandoned() {
        let only = |id| BTreeSet::from([BranchId::parse(id).unwrap()]);
        let (first, later) = (only("hf1_bank_1_10_0"), only("hf1_bank_1_20_0"));
        let mut at_start = PreparedAtStart::new(first.clone());
        for (prepared, passed, is_abandoned) in [
            (&first, Duration::ZERO, false),
            (&first, ABANDONED_AFTER, true),
            (&later, ABANDONED_AFTER, false),
        ] {
            at_start.keep_prepared(prepared, at_start.found_at + passed);
            assert_eq!(at_start.is_abandoned, is_abandoned);
        }
    }
}
