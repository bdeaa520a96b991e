//! Keeps the list of damaged transactions: those with a record that cannot be read or does not fit
//! their state. Such a transaction stops, because its outcome is not known, while all others go on.
//! The code that loads transactions reports them here, so that operators see them in the log, the
//! metrics and the overview.

use std::sync::Arc;

use handfast_core::{share::Blocks, transaction::Transaction};
use handfast_log::LogError;
use handfast_node_base::platform::partition_host::Partition;

use super::Runs;

/// Logs the errors of loading `gids`, and returns those that were not loaded.
pub(crate) fn report(
    errors: &[LogError],
    gids: &[Arc<str>],
    partition: &mut Partition<Transaction>,
) -> Vec<Arc<str>> {
    if errors.is_empty() {
        return Vec::new();
    }
    for error in errors {
        tracing::error!(%error, "a transaction does not go on, since its records are damaged");
    }
    // The errors name their gids only in their texts.
    gids.iter().filter(|gid| partition.look(gid).is_err()).cloned().collect()
}

/// Reports the transactions that are stopped because a new record does not fit.
pub(super) fn watch(runs: &Arc<Runs>, partition: &mut Partition<Transaction>) {
    let runs = Arc::clone(runs);
    partition.on_misfit(Arc::new(move |gid, why| {
        tracing::error!(gid = &**gid, why, "a transaction is stopped");
        runs.note_damaged(gid);
    }));
}

impl Runs {
    /// How many transactions do not go on here.
    pub(crate) fn damaged(&self) -> u64 {
        self.damaged_gids.lock().len() as u64
    }

    pub(crate) fn damaged_examples(&self, limit: usize) -> Vec<String> {
        self.damaged_gids.lock().iter().take(limit).map(ToString::to_string).collect()
    }

    pub(crate) fn note_damaged(&self, gid: &Arc<str>) {
        if self.damaged_gids.lock().insert(Arc::clone(gid)) {
            self.telemetry.metrics().damaged();
        }
    }

    /// Forgets the damaged transactions of blocks that leave this node. Their next holder reports
    /// them.
    pub(crate) fn forget_damaged(&self, blocks: Blocks) {
        self.damaged_gids.lock().retain(|gid| !blocks.holds(gid));
    }
}
