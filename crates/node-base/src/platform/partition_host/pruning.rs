//! Deletes the records of finished machines from a log after their retention, so that the log does
//! not grow for ever. A background task does this once a minute. It works in small batches on the
//! partition's thread, so that requests can run between them. `Machines` and the coordinator start
//! one such task for each log.

use std::time::{Duration, Instant};

use handfast_core::machine::Machine;
use handfast_log::{Log as _, LogError, Position};
use handfast_runtime::NotTaken;

use super::Driver;
use crate::platform::tasks::Tasks;

/// How often old machines are pruned.
const PRUNE_EVERY: Duration = Duration::from_secs(60);
/// Most machines pruned between two turns.
const PRUNE_AT_ONCE: usize = 500;

/// Why old machines were not pruned. The next attempt prunes them.
#[derive(Debug, thiserror::Error)]
enum PruneError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    NotTaken(#[from] NotTaken),
}

/// Regularly prunes machines that were closed for longer than `retention`, until the driver stops.
/// `on_pruned` gets the position up to which records may be gone.
pub fn keep_pruned<M: Machine>(
    tasks: &Tasks,
    driver: Driver<M>,
    retention: Duration,
    mut on_pruned: impl FnMut(Position) + Send + 'static,
) {
    tasks.spawn(async move {
        let mut last = Instant::now();
        loop {
            tokio::time::sleep(period(retention)).await;
            let passed = last.elapsed();
            last += passed;
            match prune(&driver, passed, retention).await {
                Ok(old) => on_pruned(old),
                Err(PruneError::Log(error)) => {
                    tracing::error!(%error, "old records were not pruned")
                }
                Err(PruneError::NotTaken(NotTaken::Full)) => {}
                Err(PruneError::NotTaken(NotTaken::Stopped)) => return,
            }
        }
    });
}

/// A build for tests follows a retention of seconds, so that runs expire during a test's faults.
fn period(retention: Duration) -> Duration {
    match cfg!(feature = "kill-points") {
        true => (retention / 4).clamp(Duration::from_millis(250), PRUNE_EVERY),
        false => PRUNE_EVERY,
    }
}

/// Prunes machines that were closed for longer than `retention`; `passed` is the time since the
/// last call, or since the start. Returns the position up to which records may be gone.
async fn prune<M: Machine>(
    driver: &Driver<M>,
    passed: Duration,
    retention: Duration,
) -> Result<Position, PruneError> {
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
