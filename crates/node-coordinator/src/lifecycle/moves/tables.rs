//! Updates the coordinator's in-memory tables when blocks (hash slots) come to this node or leave
//! it. Locks, workers' calls and lists of troubles are kept outside the machines, so a move would
//! otherwise leave them missing at the new node and stale at the old one. `taking` and `giving`
//! call these functions on the partition's thread.

use std::{collections::HashSet, sync::Arc};

use handfast_core::{id::RunId, share::Blocks, transaction::Transaction};
use handfast_node_base::platform::partition_host::Partition;

use crate::lifecycle::Lifecycle;

/// Adds the transactions of blocks that have come. Their machines have restarted, and their effects
/// have not left yet. Tables that follow effects or changes of machines need nothing here.
pub(super) fn adopted(
    lifecycle: &Arc<Lifecycle>,
    partition: &Partition<Transaction>,
    blocks: Blocks,
    gids: &[Arc<str>],
) {
    tracing::debug!(blocks = blocks.len(), loaded = gids.len(), "transactions have come");
    lifecycle.resources.all_workers().for_each(|workers| workers.blocks_came(blocks));
    lifecycle.isolation.running_steps().blocks_came(blocks);
    lifecycle.isolation.named_locks().adopted(gids);
    gids.iter().for_each(|gid| lifecycle.isolation.database_locks().restore(partition, gid, None));
}

/// Removes the transactions of blocks that have left. Their machines are written and forgotten, and
/// none of their calls is under way.
pub(super) fn dropped(lifecycle: &Lifecycle, blocks: Blocks, runs: &[(RunId, Arc<str>)]) {
    tracing::debug!(blocks = blocks.len(), open = runs.len(), "transactions have left");
    for (run, gid) in runs {
        lifecycle.execution.forget(*run);
        lifecycle.telemetry.troubles().forget(gid, *run);
    }
    let left: HashSet<_> = runs.iter().map(|(run, _)| *run).collect();
    let resources = Vec::from_iter(lifecycle.resources.values().cloned());
    // In a task, because a connection that is dropped may need the runtime.
    lifecycle.role.tasks().spawn(async move {
        for sharing in resources.iter().filter_map(|one| one.participant.sharing()) {
            sharing.let_go(&|run| left.contains(&run));
        }
    });
    lifecycle.resources.all_workers().for_each(|workers| workers.blocks_left(blocks));
    lifecycle.runs.forget_damaged(blocks);
    lifecycle.isolation.drop_blocks(blocks, runs);
    lifecycle.runs.loss().hold_only(blocks, Vec::new());
}
