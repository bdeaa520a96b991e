//! Finds the transactions whose events are in the event store, while a restored log lacks them. The
//! report of a loss lists them, so that an operator does not send their requests again.
//!
//! A backup copies the log before the events, so a transaction that commits in between leaves only
//! its events. The store keeps no gids, so it cannot refuse a repeat of that request. But an event
//! without an id of its own has its branch in its id, and any other event is never appended twice.
//! Any writer can choose such an id, so what is found here is only reported, and decides nothing.

use std::collections::BTreeSet;

use handfast_core::{id::BranchId, transaction::Known};
use handfast_node_base::problem::Problem;
use handfast_node_features::events::{EVENTS, EventHead, Events};
use handfast_wire as wire;
use tokio::time::timeout;

use super::{CommittedByRun, MARKS_MAX, WITHIN, lost_branch};
use crate::{model::Rejected, recovery::Recovery, runs::LISTED_MAX};

/// Most events that are read at once.
const PAGE: usize = 1_000;

/// Branches, each with the first of its events.
type Appends = Vec<(BranchId, EventHead)>;

/// Adds the branches that have appended events in the lost period, and whose runs the log lacks.
pub(super) async fn add_committed(
    recovery: &Recovery,
    loss: &mut wire::Loss,
    marked: &CommittedByRun,
) -> Result<(), Rejected> {
    // After the retention time, the log also lacks the transactions that it never lost.
    if !recovery.runs.loss().is_recent() || loss.until_ms.is_none() {
        return Ok(());
    }
    let Ok((_, events)) = recovery.resources.own_store() else { return Ok(()) };
    let mut appends = Appends::new();
    let searched = search(recovery, events, loss.from_ms.unwrap_or_default(), &mut appends);
    let stopped_because = match timeout(WITHIN, searched).await {
        Ok(Ok(true)) => None,
        Ok(Ok(false)) => Some(format!("only the first {MARKS_MAX} events of that time are read")),
        Ok(Err(problem)) => Some(problem.line()),
        Err(_) => Some("it is too slow".to_owned()),
    };
    loss.incomplete.extend(stopped_because.map(|why| {
        format!("`{EVENTS}` may have more transactions since the lost time began: {why}")
    }));
    let lost = not_in_log(recovery, appends).await?;
    if lost.len() > LISTED_MAX {
        loss.incomplete.push(format!("`{EVENTS}` has more committed branches than are listed"));
    }
    for (id, EventHead { kind, stream, position, .. }) in lost.into_iter().take(LISTED_MAX) {
        let gid = marked.get(&id.run).map(|(gid, _)| gid.clone());
        if gid.is_none() {
            loss.incomplete.push(format!(
                "the gid of {id} is lost. It appended `{kind}` to stream `{stream}` at position \
                 {position}: do not send its request again, or its events are appended twice"
            ));
        }
        loss.branches.push(wire::LostBranch { committed: true, ..lost_branch(EVENTS, &id, gid) });
    }
    Ok(())
}

/// Collects the appends since a time whose branches began before the loss. Returns whether it has
/// read to the end of the store.
async fn search(
    recovery: &Recovery,
    events: &Events,
    since_ms: u64,
    appends: &mut Appends,
) -> Result<bool, Problem> {
    let last = events.last_position()?;
    let mut after = events.last_position_before(since_ms).await?;
    let mut seen = BTreeSet::new();
    let mut left = MARKS_MAX;
    while after < last && left > 0 {
        let (heads, read_to) = events.heads(after, left.min(PAGE)).await?;
        after = read_to;
        left -= heads.len();
        for head in heads {
            let Some(id) = head.branch() else { continue };
            let is_ours = id.cluster == *recovery.runs.cluster();
            if is_ours && recovery.runs.loss().is_before(id.run) && seen.insert(id.clone()) {
                appends.push((id, head));
            }
        }
    }
    Ok(after >= last)
}

async fn not_in_log(recovery: &Recovery, appends: Appends) -> Result<Appends, Rejected> {
    let lost = recovery.runs.read(move |reader| {
        let mut lost = Appends::new();
        for (id, head) in appends {
            if reader.marked(&Known::mark(id.run))?.is_none() {
                lost.push((id, head));
            }
            if lost.len() > LISTED_MAX {
                break;
            }
        }
        Ok(lost)
    });
    lost.await
}
