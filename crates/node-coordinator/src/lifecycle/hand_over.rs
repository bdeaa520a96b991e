//! Lets a node finish its running transactions before it hands over to a successor. To those
//! transactions a hand-over is a restart, which would abort the ones that are still collecting
//! votes. `Lifecycle::stop` waits here, for at most its grace time. Sagas are not waited for,
//! because the successor continues them from their records.

use std::time::Duration;

use handfast_core::{
    plan::Kind,
    transaction::{Live, Saved},
};
use tokio::time::{sleep, timeout};

use super::Lifecycle;
use crate::model::Rejected;

/// Time between two looks at the open work.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// How long the callers of sagas may still get their outcome.
const CALLERS_WITHIN: Duration = Duration::from_millis(200);

/// Returns when no transaction is left that only this node can finish, and no branch is being
/// called.
pub(crate) async fn drain(lifecycle: &Lifecycle) {
    let _ = timeout(CALLERS_WITHIN, lifecycle.runs.callers().emptied()).await;
    // Twice, because a request or an answer may be on its way to the partition.
    let mut quiet_looks = 0;
    while quiet_looks < 2 {
        let is_needed = lifecycle.runs.ask(|partition| {
            partition.machines().any(|(_, saved, live)| ends_with_node(saved, live))
        });
        let is_needed = match is_needed.await {
            Err(Rejected::Stopping) => return,
            asked => asked.unwrap_or(true),
        };
        let is_calling = lifecycle.execution.is_working();
        quiet_looks = if is_needed || is_calling { 0 } else { quiet_looks + 1 };
        sleep(LOOK_EVERY).await;
    }
}

/// Whether a restart would abort this transaction, or not know of it.
fn ends_with_node(saved: &Saved, live: &Live) -> bool {
    live.voting.as_ref().is_some_and(|voting| {
        let Some(plan) = voting.plan.as_ref().filter(|_| saved.known.is_some()) else {
            return true;
        };
        // Nothing is prepared while it only waits, which may take days.
        plan.branches.iter().any(|planned| planned.kind == Kind::Prepare)
            && saved.known.as_ref().is_none_or(|known| !known.only_waits())
    })
}
