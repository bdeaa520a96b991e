//! What of a node decides the future.
//!
//! Left out are: positions, times and lengths of the log, which nothing reads; why a transaction
//! was aborted; and how often something was tried, which only makes waits longer (up to
//! [`protocol::SILENT_MAX`], after which a shard takes its coordinator for dead).

use std::sync::Arc;

use handfast_core::{
    id::RunId,
    protocol, shard,
    transaction::{self, Decision, Reason},
    vote::{Cause, Refusal},
};

use super::{Node, Place, SHARD, STEP_TRIES_MAX, Search, Timer};
use crate::sorted::SortedSet;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct NodeKey {
    place: Place,
    is_up: bool,
    /// Only a coordinator's matters: its runs are named by it.
    epoch: Option<u32>,
    active: SortedSet<RunId>,
    pub(super) timers: SortedSet<Timer>,
    pub(super) search: Search,
    pub(super) durable: Vec<(Arc<str>, transaction::Saved)>,
    pub(super) in_memory: Vec<(Arc<str>, transaction::Saved, transaction::Live)>,
    shard_durable: Option<shard::Saved>,
    /// Absent if all is durable.
    shard_saved: Option<shard::Saved>,
    shard_live: Option<shard::Live>,
}

impl NodeKey {
    pub(super) fn of(node: &Node) -> Self {
        let Node { place, transactions, shard, timers, epoch, active, search } = node;
        let durable = transactions.all_durable();
        let in_memory = transactions.in_memory();
        let shard_durable = shard.durable(SHARD);
        Self {
            place: *place,
            is_up: node.is_up(),
            epoch: matches!(place, Place::Coordinator(_)).then_some(*epoch),
            active: active.clone(),
            timers: timers.keys().cloned().collect(),
            search: search.clone(),
            durable: durable.map(|(gid, saved)| (Arc::clone(gid), plain(saved))).collect(),
            in_memory: in_memory
                .map(|(gid, saved, live)| (Arc::clone(gid), plain(saved), plain_live(saved, live)))
                .collect(),
            shard_durable: shard_durable.cloned(),
            shard_saved: shard.saved(SHARD).filter(|saved| Some(*saved) != shard_durable).cloned(),
            shard_live: shard.live(SHARD).map(plain_shard),
        }
    }
}

fn plain(saved: &transaction::Saved) -> transaction::Saved {
    let mut saved = saved.clone();
    let Some(known) = &mut saved.known else { return saved };
    if let Some(Decision::Abort(reason)) = &mut known.decision {
        *reason = no_reason();
    }
    // Only people read this.
    known.branches.iter_mut().for_each(|branch| branch.is_tried = false);
    saved
}

fn no_reason() -> Reason {
    let (code, message) = (String::new(), String::new());
    Reason { branch: None, refusal: Refusal { code, message, cause: Cause::Passing } }
}

fn plain_live(saved: &transaction::Saved, live: &transaction::Live) -> transaction::Live {
    let mut live = live.clone();
    // Only with services is the number of tries limited.
    let has_services = saved.known.as_ref().is_some_and(|known| known.plan.is_some());
    let tries_max = if has_services { STEP_TRIES_MAX } else { 1 };
    for progress in &mut live.progress {
        progress.tries = progress.tries.min(tries_max);
        (progress.unsent, progress.spent_ms) = (0, 0);
        (progress.last_answer, progress.tried) = (None, None);
    }
    if let Some(transaction::Lead::Paxos { leader, reason, .. }) = &mut live.lead {
        leader.tries = 0;
        *reason = reason.is_some().then(no_reason);
    }
    live
}

fn plain_shard(live: &shard::Live) -> shard::Live {
    let mut live = live.clone();
    for inquiry in live.inquiries.values_mut() {
        inquiry.tries = 0;
        inquiry.silent = inquiry.silent.min(protocol::SILENT_MAX);
        if let Some(shard::Lead::Paxos(leader)) = &mut inquiry.lead {
            leader.tries = 0;
        }
    }
    live
}
