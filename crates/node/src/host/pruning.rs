//! Removes old machines from a log.

use std::time::Duration;

use handfast_core::machine::Machine;
use handfast_log::{Log as _, LogError, Position, Sqlite};
use handfast_runtime::{Driver, NotTaken};

/// Most machines pruned between two turns.
const PRUNE_AT_ONCE: usize = 500;

/// Why old machines were not pruned. The next attempt prunes them.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unpruned {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    NotTaken(#[from] NotTaken),
}

/// Prunes machines that were closed for longer than `retention`; `passed` is the time since the
/// last call, or since the start. Returns the position up to which records may be gone.
pub(crate) async fn prune<M: Machine>(
    driver: &Driver<M, Sqlite>,
    passed: Duration,
    retention: Duration,
) -> Result<Position, Unpruned> {
    let old = driver.ask(move |partition| {
        let old = partition.log().aged(passed, retention)?;
        // The last record stays: it tells the next start when this one ended.
        Ok::<_, LogError>(old.min(partition.log().last_position().saturating_sub(1)))
    });
    let old = old.await??;
    while driver.ask(move |partition| partition.log().prune(old, PRUNE_AT_ONCE)).await??
        == PRUNE_AT_ONCE
    {}
    Ok(old)
}
