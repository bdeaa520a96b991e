//! Finds transactions by the ids that other systems write into their logs.

use std::{iter, ops::ControlFlow, sync::Arc};

use handfast_core::{
    id::{BranchId, RunId, check_name},
    machine::Summary,
    transaction::Known,
};
use handfast_log::ListQuery;

use super::{Coordinator, Rejected, trace_id::is_made_for};

/// The transactions of a trace.
pub(crate) struct Traced {
    /// The last changed first.
    pub gids: Vec<String>,
    /// Whether all of the log was searched.
    pub is_whole: bool,
}

impl Coordinator {
    /// The names of all resources, in order.
    pub(crate) fn resource_names(&self) -> impl Iterator<Item = String> {
        self.inner.resources.keys().cloned()
    }

    /// Whether a transaction has this gid.
    pub(crate) async fn has(&self, gid: &str) -> Result<bool, Rejected> {
        if check_name(gid).is_err() {
            return Ok(false);
        }
        // The queue first: a transaction moves from there to its machine.
        if self.inner.admission.queued(gid).is_some() {
            return Ok(true);
        }
        match self.look(gid).await {
            Ok(found) => {
                Ok(found.is_some_and(|(it, live)| it.known.is_some() || live.voting.is_some()))
            }
            Err(Rejected::Damaged) => Ok(true),
            Err(rejected) => Err(rejected),
        }
    }

    /// The gid of a branch, also if the transaction was run again since, after a conflict.
    pub(crate) async fn gid_of_branch(&self, id: &BranchId) -> Result<Option<String>, Rejected> {
        if id.cluster != self.inner.cluster {
            return Ok(None);
        }
        let runs = iter::successors(Some(id.run), |run| run.again());
        if let Some(gid) = runs.clone().find_map(|run| self.inner.runs.gid(run)) {
            return Ok(Some((*gid).into()));
        }
        self.read(move |reader| {
            let found = runs.map(|run| reader.marked(&Known::mark(run)));
            found.filter_map(Result::transpose).next().transpose()
        })
        .await
    }

    /// Up to `limit` transactions whose callers sent this trace id, and the one for which it was
    /// made. A made id is not stored, so it is computed again for every transaction.
    pub(crate) async fn traced(&self, id: u128, limit: usize) -> Result<Traced, Rejected> {
        let label = Some(format!("{}{id:032x}", Summary::ALIAS));
        let query = ListQuery { label, limit, ..ListQuery::default() };
        let inner = Arc::clone(&self.inner);
        let sent = self.read(move |reader| inner.scans.page(reader, &query));
        let cluster = self.inner.cluster.as_str().to_owned();
        let made = self.read(move |reader| {
            let mut found = None;
            let is_whole = reader.visit_marks(&mut |gid, mark| {
                if !run_of(mark).is_some_and(|run| is_made_for(id, &cluster, run, gid)) {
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
        Ok(Traced { gids, is_whole })
    }
}

/// The reverse of [`Known::mark`].
fn run_of(mark: &str) -> Option<RunId> {
    let (epoch, number) = mark.strip_prefix('!')?.split_once('.')?;
    Some(RunId { epoch: epoch.parse().ok()?, number: number.parse().ok()? })
}
