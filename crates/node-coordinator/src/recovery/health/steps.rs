//! Removes the marks of SQL steps whose runs have ended. A mark is the row that keeps a repeated
//! step from taking effect twice, so it must stay while its run is open, and the marker table would
//! grow without this pruning. The search for orphans starts it about once an hour for each
//! database. In a spread cluster the owner (leader) does it, and first asks all shares for their
//! open runs.

use std::{collections::BTreeMap, sync::Arc};

use handfast_core::{id::RunId, share::Blocks};
use handfast_node_base::{
    platform::cluster::node_calls::{Call, Members, To},
    problem::Problem,
};
use handfast_participants::IsOpen;
use serde::{Deserialize, Serialize};

use crate::{
    model::{Rejected, first_run_id},
    recovery::Recovery,
    resources::Resource,
};

/// Most runs in one answer.
const PAGE: usize = 20_000;

/// Asks a share for its open runs after this one.
#[derive(Serialize, Deserialize)]
pub(crate) struct ListOpenRuns {
    after: Option<RunId>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct OpenRunsPage {
    /// The lowest ids of open runs, in rising order.
    open: Vec<RunId>,
    /// The newest run that the share has begun.
    last: RunId,
    /// The blocks whose open runs it knows.
    blocks: Blocks,
}

impl Call for ListOpenRuns {
    const NAME: &'static str = "open-runs";
    const MAY_REPEAT: bool = true;
    type Response = OpenRunsPage;
}

pub(crate) async fn prune(
    recovery: Arc<Recovery>,
    resource: Arc<Resource>,
    shares: Option<Members>,
) {
    // A damaged transaction is not among the open runs, and its marks show what it has done.
    if recovery.runs.damaged() > 0 || recovery.role.ownership().confirm().await.is_err() {
        return;
    }
    let for_runs = Arc::clone(&recovery);
    let is_open = match &shares {
        Some(members) => open_at_shares(&recovery, members).await,
        // The log cannot say that a successor's run has ended.
        None => Ok(Arc::new(move |run: RunId| {
            run.epoch > for_runs.runs.table().epoch || for_runs.runs.table().gid(run).is_some()
        }) as IsOpen),
    };
    let pruned = async {
        let is_open = is_open.map_err(|problem| problem.line())?;
        let is_open = Arc::new(move |run| recovery.runs.loss().may_lack(run) || is_open(run));
        resource.participant.prune_steps(is_open).await.map_err(|fault| fault.0)
    };
    if let Err(fault) = pruned.await {
        tracing::warn!(resource = resource.name, fault, "the marks of SQL steps were not pruned");
    }
}

/// Collects the open runs of all shares. Fails unless each block stayed with one share all the
/// time: a run that moves could be missed.
async fn open_at_shares(recovery: &Recovery, members: &Members) -> Result<IsOpen, Problem> {
    let map = recovery.role.ownership().confirmed_map().await?;
    let mut open = Vec::new();
    let mut lasts = BTreeMap::new();
    let mut is_whole = map.free().is_empty();
    for share in &map.shares {
        let mut after = None;
        loop {
            let page = members.call(To::Share(share.epoch), ListOpenRuns { after }).await?;
            lasts.entry(share.epoch).or_insert(page.last);
            is_whole &= page.blocks == share.blocks;
            after = page.open.last().copied().filter(|_| page.open.len() == PAGE);
            open.extend(page.open.into_iter().map(first_run_id));
            if after.is_none() {
                break;
            }
        }
    }
    if !is_whole || recovery.role.ownership().confirmed_map().await?.version != map.version {
        let why = "blocks are moving, or a share has damaged transactions";
        return Err(Rejected::WrongState(why.into()).into());
    }
    open.sort_unstable();
    Ok(Arc::new(move |run| {
        let is_later = lasts.get(&run.epoch).map_or(!map.has_ended(run), |last| run > *last);
        is_later || open.binary_search(&first_run_id(run)).is_ok()
    }))
}

impl Recovery {
    pub(crate) fn open_runs(&self, asked: &ListOpenRuns) -> OpenRunsPage {
        let is_known = self.runs.damaged() == 0;
        let blocks = || if is_known { self.role.held_blocks() } else { Blocks::NONE };
        let last = self.runs.table().last();
        let before = blocks();
        let open = self.runs.table().open_after(asked.after, PAGE);
        OpenRunsPage { open, last, blocks: if blocks() == before { before } else { Blocks::NONE } }
    }
}
