//! Keeps the coordinator's tables in step with the blocks. Both functions run on the partition's
//! thread.

use std::{collections::HashSet, sync::Arc};

use handfast_core::{id::RunId, share::Blocks, transaction::Transaction};

use crate::{coordinator::Inner, host::Partition};

/// These machines have restarted, and their effects have not left yet. Tables that follow effects
/// or changes of machines need nothing here.
pub(super) fn adopted(
    inner: &Arc<Inner>,
    partition: &Partition<Transaction>,
    blocks: Blocks,
    gids: &[Arc<str>],
) {
    tracing::debug!(blocks = blocks.len(), loaded = gids.len(), "transactions have come");
    inner.moves.0.lock().unswept.extend(gids.iter().cloned());
    gids.iter().for_each(|gid| inner.serial.restore(partition, gid, None));
}

/// The machines of these blocks are written and forgotten, and none of their calls is under way.
pub(super) fn dropped(inner: &Inner, blocks: Blocks, runs: &[(RunId, Arc<str>)]) {
    tracing::debug!(blocks = blocks.len(), open = runs.len(), "transactions have left");
    for (run, gid) in runs {
        inner.forget(*run);
        inner.troubles.forget(gid, *run);
        inner.leave_gates(gid);
    }
    let left: HashSet<_> = runs.iter().map(|(run, _)| *run).collect();
    let resources = Vec::from_iter(inner.resources.values().cloned());
    // In a task, because a connection that is dropped may need the runtime.
    inner.tasks.spawn(async move {
        for sharing in resources.iter().filter_map(|one| one.participant.sharing()) {
            sharing.let_go(&|run| left.contains(&run));
        }
    });
    inner.moves.swept(blocks);
    inner.moves.0.lock().damaged.retain(|gid| !blocks.holds(gid));
    inner.serial.dropped(blocks);
    inner.lanes.dropped(blocks);
    inner.owners_locks.dropped(blocks);
    inner.blocks_leave_cuts();
    inner.loss.hold_only(blocks, Vec::new());
}
