//! Finds transactions by the ids that other systems write into their logs: a branch id from a
//! database, a trace id, a label's text, or a gid. An operator who investigates a problem often has
//! only such an id.
//!
//! The node's search calls these lookups. Some ids are not indexed, so those lookups have a limit
//! or say whether they have covered the whole log.

use std::{cmp::Reverse, iter, ops::ControlFlow, sync::Arc};

use handfast_core::{
    id::{BranchId, check_name},
    labels,
    machine::Summary,
    transaction::Known,
};
use handfast_log::ListQuery;
use handfast_node_base::{
    platform::{cluster::scatter_gather::PATIENCE, scope::Scope},
    problem::{Problem, codes},
};
use handfast_wire as wire;

use super::{
    Api,
    lists::{
        lines::is_in_scope,
        options::{ListOptions, label_word},
    },
    scoped::ScopedApi,
    survey::Survey,
};
use crate::model::{Rejected, is_made_for, marked_run};

/// Most transactions that are read for a label's text without its name.
const LABELLED_READ_MAX: usize = 500;

/// The transactions of a trace.
pub struct TraceMatches {
    /// The last changed first.
    pub gids: Vec<String>,
    /// Whether all of the log was searched.
    pub is_whole: bool,
}

impl Api {
    /// The names of all resources, in order.
    pub fn resource_names(&self) -> impl Iterator<Item = String> {
        self.resources.listed().map(|(name, _)| name.clone())
    }

    /// Whether a transaction of this coordinator has this gid.
    async fn has(&self, gid: &str) -> Result<bool, Rejected> {
        // The queue first: a transaction moves from there to its machine.
        if self.isolation.admission().queued(gid).is_some() {
            return Ok(true);
        }
        match self.runs.look(gid).await {
            Ok(found) => {
                Ok(found.is_some_and(|(it, live)| it.known.is_some() || live.voting.is_some()))
            }
            Err(Rejected::Damaged) => Ok(true),
            Err(rejected) => Err(rejected),
        }
    }

    /// The gid of a branch, also if the transaction was run again since, after a conflict.
    pub async fn gid_of_branch(&self, id: &BranchId) -> Result<Option<String>, Problem> {
        if id.cluster != *self.runs.cluster() {
            return Ok(None);
        }
        let here = async { Ok::<_, Problem>(self.open_gid(id.run)) };
        let all = self.role.gather(Survey::OpenGid { run: id.run }, here).await?;
        let unchecked = all.unchecked("undecided ones");
        let open = all.found().flatten().next();
        if open.is_some() {
            return Ok(open);
        }
        let runs = iter::successors(Some(id.run), |run| run.again());
        let recorded = self.runs.read_unless_store_is_down(move |reader| {
            let found = runs.map(|run| reader.marked(&Known::mark(run)));
            found.filter_map(Result::transpose).next().transpose()
        });
        match (recorded.await?, unchecked) {
            (None, Some(unchecked)) => Err(Problem::new(&codes::NO_OWNER, unchecked)),
            (recorded, _) => Ok(recorded),
        }
    }

    /// The gids of the newest transactions in scope that have the label `NAME=TEXT`, and then of
    /// those with a label whose whole text this is. A gid may come twice.
    pub async fn labelled(
        self: &Arc<Self>,
        text: &str,
        limit: usize,
        scope: &Scope,
    ) -> Result<Vec<String>, Rejected> {
        let mut gids = Vec::new();
        if !self.is_migrated() {
            return Ok(gids);
        }
        if let Ok(word) = label_word(text) {
            let mut options = ListOptions::default();
            options.selection.words.push(word);
            let filter = wire::ListFilter { limit: limit.try_into().ok(), ..Default::default() };
            let page = self.list_with(filter, options, scope).await?;
            gids.extend(page.transactions.into_iter().map(|line| line.gid));
        }
        let prefix = labels::prefix(text);
        let found = self.runs.read_unless_store_is_down(move |reader| {
            reader.find_labelled(&prefix, LABELLED_READ_MAX)
        });
        let mut lines = found.await?;
        lines.retain(|line| is_in_scope(line, scope));
        lines.sort_unstable_by_key(|line| Reverse(line.last_position));
        // Two labels of one transaction may have the same text.
        lines.dedup_by_key(|line| line.last_position);
        gids.extend(lines.into_iter().take(limit).map(|line| line.name));
        Ok(gids)
    }

    /// Up to `limit` transactions whose callers sent this trace id, and the transaction for which
    /// the node generated it. A generated id is not stored, so it is computed again for every
    /// transaction.
    pub async fn traced(
        self: &Arc<Self>,
        id: u128,
        limit: usize,
    ) -> Result<TraceMatches, Rejected> {
        let label = Some(format!("{}{id:032x}", Summary::ALIAS));
        let query = ListQuery { label, limit, ..ListQuery::default() };
        let api = Arc::clone(self);
        let sent = self
            .runs
            .read_unless_store_is_down(move |reader| api.runs.scans().page(reader, &query));
        let cluster = self.runs.cluster().as_str().to_owned();
        let made = self.runs.read_unless_store_is_down(move |reader| {
            let mut found = None;
            let is_whole = reader.visit_marks(&mut |gid, mark| {
                if !marked_run(mark).is_some_and(|run| is_made_for(id, &cluster, run, gid)) {
                    return ControlFlow::Continue(());
                }
                found = Some(gid.to_owned());
                ControlFlow::Break(())
            })?;
            Ok((found, is_whole))
        });
        let (sent, (made, is_whole)) = futures_util::future::try_join(sent, made).await?;
        let is_whole = is_whole && (sent.next.is_none() || sent.lines.len() == limit);
        let gids = made.into_iter().chain(sent.lines.into_iter().map(|line| line.name)).collect();
        Ok(TraceMatches { gids, is_whole })
    }
}

impl ScopedApi<'_> {
    /// Whether a transaction has this gid.
    pub async fn exists(self, gid: &str) -> Result<bool, Problem> {
        if check_name(gid).is_err() {
            return Ok(false);
        }
        if self.api.role.holds(gid) {
            return Ok(self.api.has(gid).await?);
        }
        match with_lookup_timeout(self.show(gid, false)).await {
            Err(problem) if problem.wire().code == codes::NO_SUCH_TRANSACTION.name => Ok(false),
            Err(problem) if problem.wire().code != codes::DAMAGED.name => Err(problem),
            _ => Ok(true),
        }
    }
}

/// Limits the time of a lookup at another node, so that a search does not wait until a lost node's
/// transactions are taken over.
pub(super) async fn with_lookup_timeout<T>(
    look: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    let away = |_| Problem::new(&codes::NO_OWNER, "the node that holds the gid is unavailable");
    tokio::time::timeout(PATIENCE, look).await.map_err(away)?
}
