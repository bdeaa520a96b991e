//! Reconciliation: compares the data of a database, or of the event store, with the log, to find
//! committed work that the resource has lost. A transaction that differs becomes mixed, so that an
//! operator sees it. The search for orphans starts a comparison, and operators can request one.
//!
//! A standby that took over, or a restored copy, may lack the last transactions that were committed
//! at the old server. Each branch left a mark with its work, so where the mark is missing, the work
//! is missing. The node looks for missing marks at its start and after every change of the server.
//! It starts with the newest transaction and goes back until nothing is missing on a page, because
//! a loss always affects the newest ones. [`steps`] does the same for SQL steps and deliveries.

pub(super) mod shares;
mod steps;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, RunId},
    transaction::{Index, Input, ItemIndex, Known, Live, Saved},
    vote::Proof,
};
use handfast_log::{ListQuery, LogError, LogReader, Position};
use handfast_participants::Mark;
use handfast_runtime::{TURN_MAX, now_ms};
use handfast_wire as wire;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

pub(super) use self::steps::compare_followed;
use self::{
    shares::ServerChanged,
    steps::{FollowedRuns, RecordedStep},
};
use super::Recovery;
use crate::{
    model::{Rejected, replay},
    resources::Resource,
};

/// Most transactions on a page.
const PAGE: usize = 500;
/// A comparison ends after so many pages in a row without a branch to compare. The whole log would
/// otherwise be read at each start.
const EMPTY_PAGES_MAX: usize = 100;
/// The state in the log of a run that only waits, and is not decided.
const WAITING: &str = "running-waiting";
/// Most time for a database to look up the marks of a page.
const WITHIN: Duration = Duration::from_secs(30);
/// How long a change of the server may go unnoticed. What was committed in that time is at the new
/// server, and proves nothing about what was committed before.
const UNNOTICED_MS: u64 = 15_000;
/// A branch that has ended within this time still has its mark: marks are kept for a day.
const RECENT_MS: u64 = 20 * 3_600_000;

/// The servers that answered last, by resource.
pub(crate) struct Servers {
    /// When this process started, in ms since 1970.
    started_at_ms: u64,
    all: Mutex<BTreeMap<String, Server>>,
    followed: FollowedRuns,
}

#[derive(Default)]
struct Server {
    /// `None` until its data was compared.
    name: Option<String>,
    /// When it last answered this process.
    seen_at_ms: Option<u64>,
    /// Whether a comparison is running now.
    is_compared: bool,
    /// The last comparison has found all lost branches from this time on, in ms since 1970.
    covers_from_ms: u64,
}

impl Servers {
    pub(crate) fn new() -> Self {
        Self { started_at_ms: now_ms(), all: Mutex::default(), followed: FollowedRuns::default() }
    }

    /// Whether runs have lost a step at this resource, and are not mixed yet.
    pub(super) fn follows_runs(&self, resource: &str) -> bool {
        self.followed.has_any(resource)
    }

    /// Notes that a server answers. If it is another one than before, and its data is not being
    /// compared yet, returns when the previous one last answered, or else when this process
    /// started.
    pub(super) fn changed(&self, resource: &str, server: &str) -> Option<u64> {
        let mut all = self.lock();
        let last = all.entry(resource.into()).or_default();
        if last.name.as_deref() == Some(server) {
            last.seen_at_ms = Some(now_ms());
            return None;
        }
        let since_ms = last.seen_at_ms.unwrap_or(self.started_at_ms);
        (!std::mem::replace(&mut last.is_compared, true)).then_some(since_ms)
    }

    /// Ends a comparison; `server` is `None` if the comparison failed.
    fn compared(&self, resource: &str, server: Option<&str>) {
        if let Some(last) = self.lock().get_mut(resource) {
            last.is_compared = false;
            if let Some(server) = server {
                let since_ms = last.seen_at_ms.unwrap_or(self.started_at_ms);
                last.covers_from_ms = if last.name.is_some() { 0 } else { since_ms };
                (last.name, last.seen_at_ms) = (Some(server.into()), Some(now_ms()));
            }
        }
    }

    fn has_seen_one(&self, resource: &str) -> bool {
        self.lock().get(resource).is_some_and(|last| last.name.is_some())
    }

    /// Whether this server's data were compared back to a time. If not, a later search does that.
    fn compare_back_to(&self, resource: &str, server: &str, seen_at_ms: u64) -> bool {
        let mut all = self.lock();
        let last = all.get_mut(resource).filter(|last| last.name.as_deref() == Some(server));
        let Some(last) = last.filter(|last| !last.is_compared) else { return false };
        if last.covers_from_ms > seen_at_ms {
            (last.name, last.seen_at_ms) = (None, Some(seen_at_ms));
        }
        last.name.is_some()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Server>> {
        self.all.lock()
    }
}

/// Compares a resource's data with the log, because another server answers than before, or the
/// server was restarted.
pub(super) async fn after_change(recovery: Arc<Recovery>, changed: ServerChanged) {
    let ServerChanged { resource: name, server, seen_at_ms } = changed;
    let compared = compare_newest(&recovery, &recovery.resources[&name], seen_at_ms).await;
    recovery.servers.compared(&name, compared.is_ok().then_some(&*server));
    match compared {
        Ok((0, asked)) => tracing::debug!(resource = name, server, asked, "nothing is lost"),
        Ok((found, asked)) => tracing::error!(
            resource = name,
            server,
            asked,
            found,
            "the server has changed, and its data are not what was committed there: \
             `handfast tx ls --state mixed` lists what is lost"
        ),
        Err(why) => tracing::warn!(resource = name, server, %why, "its data were not compared yet"),
    }
}

/// Compares from the newest transaction back. Ends with a page without differences that goes back
/// to a time when the previous server was known to answer. Returns how many branches differ, and
/// how many were compared.
async fn compare_newest(
    recovery: &Arc<Recovery>,
    resource: &Arc<Resource>,
    seen_at_ms: u64,
) -> Result<(usize, u64), Rejected> {
    let mut query = PageQuery::default();
    let mut certain_ms = None;
    let mut found = 0;
    let mut asked = 0;
    let mut empty_pages = 0;
    loop {
        let page = compare(recovery, resource, &query).await?;
        found += page.found.len();
        asked += page.asked;
        // The last change before that time proves that the node was running then, and would have
        // noticed another server.
        let before = page.changed_ms.iter().find(|at_ms| **at_ms <= seen_at_ms);
        certain_ms = certain_ms.or(before.map(|at_ms| at_ms.saturating_sub(UNNOTICED_MS)));
        let is_certain = page.changed_ms.last().is_some_and(|at_ms| Some(*at_ms) < certain_ms);
        empty_pages = if page.asked == 0 { empty_pages + 1 } else { 0 };
        let is_telling = page.asked > 0 || empty_pages >= EMPTY_PAGES_MAX;
        let is_whole = is_telling && page.found.is_empty() && is_certain;
        query.before = page.next;
        if query.before.is_none() || is_whole {
            return Ok((found, asked));
        }
    }
}

/// Which transactions are compared, and how.
#[derive(Clone, Default)]
struct PageQuery {
    /// Only what changed before this position.
    before: Option<Position>,
    /// Only what changed at this time or later, in ms since 1970.
    since_ms: u64,
    /// Differences are not recorded.
    is_dry: bool,
    /// The resource takes SQL steps, which open transactions may have lost too.
    has_steps: bool,
}

/// The result of comparing one page of transactions with their marks.
struct ComparedPage {
    found: Vec<wire::Differing>,
    asked: u64,
    /// How many branches the resource could not tell about.
    untold: u64,
    /// When its transactions changed last, newest first.
    changed_ms: Vec<u64>,
    next: Option<Position>,
}

/// A branch that is finished, as far as the node knows.
#[derive(Serialize, Deserialize)]
pub(crate) struct FinishedBranch {
    gid: String,
    run: RunId,
    branch: Index,
    name: String,
    proof: Proof,
    committed: bool,
    at_ms: u64,
}

/// How a branch has ended, by the data of its resource.
#[derive(Clone, Serialize, Deserialize)]
struct Difference {
    gid: String,
    run: RunId,
    branch: Index,
    committed: bool,
    /// The first items that differ, if the branch has a list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    items: Vec<ItemIndex>,
}

/// A transaction of a page.
struct LoggedTransaction {
    gid: String,
    at_ms: u64,
    /// The recorded state; `None` if only memory knows the progress of the branches.
    saved: Option<Saved>,
    /// It waits before its decision, so only steps can have ended.
    is_waiting: bool,
    steps: Vec<RecordedStep>,
}

impl Recovery {
    /// Compares one page of the transactions that ended at a resource with the resource's data,
    /// from the newest back. Transactions that differ become mixed, unless it is a dry run.
    pub(crate) async fn reconcile(
        self: &Arc<Self>,
        resource: &str,
        wanted: &wire::Reconcile,
    ) -> Result<wire::Reconciled, Rejected> {
        let found = self.resources.find(resource)?;
        let before = wanted.after.as_ref().map(|after| {
            after.parse().map_err(|_| Rejected::WrongState(format!("`{after}` is no page")))
        });
        let query = PageQuery {
            before: before.transpose()?,
            since_ms: wanted.since_ms.unwrap_or_default(),
            is_dry: wanted.dry_run,
            ..PageQuery::default()
        };
        let ComparedPage { found, asked, untold, next, .. } = compare(self, found, &query).await?;
        let next = next.map(|position| position.to_string());
        Ok(wire::Reconciled { dry_run: query.is_dry, asked, untold, found, next })
    }
}

/// Compares a page. The finished branches are read first and their marks after that, so that no
/// mark is missing only because its commit was under way.
async fn compare(
    recovery: &Arc<Recovery>,
    resource: &Arc<Resource>,
    query: &PageQuery,
) -> Result<ComparedPage, Rejected> {
    let node = Arc::clone(recovery);
    let name = resource.name.clone();
    let wanted = PageQuery { has_steps: resource.can.takes_sql_steps, ..query.clone() };
    let read = recovery
        .runs
        .read(move |reader| read_page(reader, &name, &wanted, || node.role.is_stopping()));
    let (mut lines, next) = read.await?;
    if recovery.role.is_stopping() {
        return Err(Rejected::Stopping);
    }
    let changed_ms = lines.iter().map(|line| line.at_ms).collect();
    let recorded: Vec<_> = lines.iter_mut().flat_map(|it| std::mem::take(&mut it.steps)).collect();
    lines.retain(|line| !line.is_waiting);
    let ended = ended(recovery, &resource.name, lines).await?;
    let asked = ended.iter().map(|one| {
        let (cluster, run, index) = (recovery.runs.cluster().clone(), one.run, one.branch);
        (BranchId { cluster, run, index }, one.proof.clone())
    });
    let asked: Vec<_> = asked.collect();
    let marks = match asked.is_empty() {
        true => Vec::new(),
        false => {
            let marks = tokio::time::timeout(WITHIN, resource.participant.marks(asked)).await;
            let late = || Rejected::NoAnswer(format!("no answer within {WITHIN:?}"));
            marks.map_err(|_| late())?.map_err(|fault| Rejected::NoAnswer(fault.0))?
        }
    };
    let untold = marks.iter().filter(|mark| **mark == Mark::Unknown).count() as u64;
    warn_of_unproved_commits(resource, &ended, &marks);
    let mut found = Vec::new();
    let mut differences = Vec::new();
    for (one, mark) in ended.iter().zip(&marks) {
        let committed = *mark == Mark::Present;
        if *mark == Mark::Unknown || committed == one.committed {
            continue;
        }
        let (gid, run, branch) = (one.gid.clone(), one.run, one.branch);
        differences.push(Difference { gid, run, branch, committed, items: Vec::new() });
        found.push(wire::Differing {
            gid: one.gid.clone(),
            branch: one.name.clone(),
            committed,
            changed_at_ms: one.at_ms,
        });
    }
    if !query.is_dry && !found.is_empty() {
        shares::tell(recovery, differences).await?;
    }
    let of_steps = steps::compare(recovery, resource, &recorded, query.is_dry).await?;
    steps::tell_of_open_runs(resource, &of_steps.open);
    found.extend(of_steps.found);
    let asked = (marks.len() + recorded.len()) as u64;
    Ok(ComparedPage { asked, untold: untold + of_steps.untold, found, changed_ms, next })
}

/// A database that was restored without its marker table, or to a time before that, proves no loss.
fn warn_of_unproved_commits(resource: &Resource, ended: &[FinishedBranch], marks: &[Mark]) {
    let since_ms = now_ms().saturating_sub(RECENT_MS);
    let unknown = ended.iter().zip(marks).filter(|(_, mark)| **mark == Mark::Unknown);
    let mut unproved = unknown.filter(|(one, _)| one.committed && one.at_ms >= since_ms);
    let is_database = resource.participant.leasing().is_some();
    if is_database && let Some((first, _)) = unproved.next() {
        let count = unproved.count() + 1;
        tracing::warn!(
            resource = resource.name,
            count,
            such_as = first.gid,
            "committed branches have no mark, and may be lost although they are not mixed: if the \
             database was restored without its marker table, compare its data by hand"
        );
    }
}

/// Sends the differences to their machines. Returns when the partition has taken them, so that a
/// list of mixed transactions shows them.
async fn record(recovery: &Recovery, differences: &[Difference]) -> Result<(), Rejected> {
    for Difference { gid, run, branch, committed, items } in differences.iter().cloned() {
        let detail = match committed {
            true => "its mark is in the database's data",
            false => "its mark is missing: the database's data are without it",
        };
        let detail = match items.is_empty() {
            true => detail.to_owned(),
            false => format!("for items such as {items:?}, {detail}"),
        };
        recovery.runs.send(&gid.into(), Input::Seen { run, branch, committed, detail });
    }
    recovery.runs.ask(|_| ()).await
}

/// The transactions of a page, and where the next one begins. It is cut short when the node stops,
/// because a hand-over waits for it, and each line is a round trip to the store.
fn read_page(
    reader: &dyn LogReader,
    resource: &str,
    query: &PageQuery,
    is_stopping: impl Fn() -> bool,
) -> Result<(Vec<LoggedTransaction>, Option<Position>), LogError> {
    let label = Some(resource.to_owned());
    let wanted = ListQuery { label, before: query.before, limit: PAGE, ..ListQuery::default() };
    let page = reader.list(&wanted)?;
    let is_last = page.lines.last().is_some_and(|line| line.changed_at_ms < query.since_ms);
    let lines = page.lines.into_iter().filter(|line| line.changed_at_ms >= query.since_ms);
    // Only steps end before the decision, and a million runs may wait for theirs.
    let lines = lines.filter(|line| line.state != Known::QUEUED);
    let lines = lines.filter(|line| query.has_steps || line.state != WAITING);
    let line = |line: handfast_log::Line| {
        let is_read = !line.open || query.has_steps;
        // A damaged transaction is left out; the others are compared all the same.
        let entries = if is_read { reader.stream(&line.name).ok() } else { None };
        let saved = entries.as_deref().and_then(replay);
        let steps = match (&saved, &entries) {
            (Some(saved), Some(entries)) => steps::recorded(&line.name, saved, entries, resource),
            _ => Vec::new(),
        };
        LoggedTransaction {
            saved: saved.filter(|_| !line.open),
            is_waiting: line.state == WAITING,
            at_ms: line.changed_at_ms,
            gid: line.name,
            steps,
        }
    };
    let lines = lines.take_while(|_| !is_stopping());
    Ok((lines.map(line).collect(), page.next.filter(|_| !is_last)))
}

/// The finished branches of these transactions at one resource.
async fn ended(
    recovery: &Arc<Recovery>,
    resource: &str,
    lines: Vec<LoggedTransaction>,
) -> Result<Vec<FinishedBranch>, Rejected> {
    let mut all = Vec::new();
    let (closed, open): (Vec<_>, Vec<_>) = lines.into_iter().partition(|line| line.saved.is_some());
    for line in closed {
        let known = line.saved.as_ref().and_then(|saved| saved.known.as_ref());
        all.extend(known.into_iter().flat_map(|known| {
            finished_branches_of(known, &Live::default(), resource, (&line.gid, line.at_ms))
        }));
    }
    let open: Vec<_> = open.into_iter().map(|line| (line.gid, line.at_ms)).collect();
    all.extend(shares::ended(recovery, resource, open).await?);
    Ok(all)
}

/// The finished branches of open transactions, each of which comes with the time of its last
/// change.
async fn ended_in_memory(
    recovery: &Recovery,
    resource: &str,
    open: &[(String, u64)],
) -> Result<Vec<FinishedBranch>, Rejected> {
    let mut all = Vec::new();
    for some in open.chunks(TURN_MAX) {
        let some = some.to_vec();
        let name = resource.to_owned();
        let found = recovery.runs.ask(move |partition| {
            let mut found = Vec::new();
            for (gid, at_ms) in some {
                let Ok(Some((saved, live))) = partition.look(&gid) else { continue };
                let Some(known) = &saved.known else { continue };
                found.extend(finished_branches_of(known, &live, &name, (&gid, at_ms)));
            }
            found
        });
        all.extend(found.await?);
    }
    Ok(all)
}

fn finished_branches_of(
    known: &Known,
    live: &Live,
    resource: &str,
    (gid, at_ms): (&str, u64),
) -> Vec<FinishedBranch> {
    let here = (0..)
        .zip(&known.branches)
        .filter(|(at, branch)| branch.resource == resource && !known.is_called(*at));
    let ended = here.filter_map(|(at, branch)| {
        Some(FinishedBranch {
            gid: gid.into(),
            run: known.run,
            branch: at,
            name: branch.name.clone(),
            proof: branch.proof.clone(),
            committed: known.ended(live, at)?,
            at_ms,
        })
    });
    ended.collect()
}
