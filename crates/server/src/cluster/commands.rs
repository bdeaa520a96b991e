//! The commands that end the owner's epoch: handing over, and spreading.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use handfast_client::wire::ClusterStatus;
use handfast_core::share::Step;
use handfast_log::LogError;
use handfast_postgres::Store;
use tokio::{sync::oneshot, time::timeout};

use super::{
    life::call,
    state::{ForwardTarget, State},
};
use crate::{
    api::audit::Pending,
    http::{Problem, codes},
};

/// How long the answer to `spread` waits for the nodes to take their shares.
const SETTLE_WITHIN: Duration = Duration::from_secs(4);

/// The wish that the store is spread when an epoch ends.
pub(super) struct Spreading {
    pub epoch: u32,
    pub done: oneshot::Sender<Result<(), LogError>>,
}

/// Ends this node's epoch, and waits for the next one.
pub(super) async fn hand_over(
    state: &Arc<State>,
    epoch: u32,
    entry: Pending,
) -> Result<ClusterStatus, Problem> {
    if is_running(state, epoch) {
        let asked = state.has_other().await;
        if !asked.map_err(|why| Problem::new(&codes::STORE_UNAVAILABLE, why))? {
            return Err(Problem::new(&codes::NO_STANDBY, "no other node of the cluster is alive"));
        }
        entry.accept().await;
        state.routing.ending_epoch.send_modify(|ending| *ending = epoch.max(*ending));
    }
    // Whatever has come of it, the status says so.
    let _ = timeout(state.grace() + state.patience(), until_succeeded(state, epoch)).await;
    Ok(state.status().await)
}

/// Ends this node's epoch, changes the store's format, and waits for the shares.
pub(super) async fn spread(
    state: &Arc<State>,
    epoch: u32,
    entry: Pending,
) -> Result<ClusterStatus, Problem> {
    if let Some(store) = state.store.get().filter(|_| !state.is_spread()) {
        call(store, Store::check_spread).await.map_err(|error| match error {
            LogError::Unavailable { .. } => {
                Problem::new(&codes::STORE_UNAVAILABLE, error.to_string())
            }
            _ => Problem::new(&codes::NOT_SPREAD, error.to_string()),
        })?;
        let ended = || Problem::new(&codes::STOPPING, "the node hands over to another one");
        if !is_running(state, epoch) {
            return Err(ended());
        }
        entry.accept().await;
        let (done, result) = oneshot::channel();
        *state.routing.spreading.lock() = Some(Spreading { epoch, done });
        state.routing.ending_epoch.send_modify(|ending| *ending = epoch.max(*ending));
        // The command is safe to repeat, so the next owner gets it if this one has ended first.
        let result = timeout(state.grace() + state.patience(), result).await;
        result.ok().and_then(Result::ok).ok_or_else(ended)?.map_err(|error| match error {
            LogError::Unusable { .. } => Problem::new(&codes::NOT_SPREAD, error.to_string()),
            _ => Problem::new(&codes::UNKNOWN, format!("the store did not confirm it: {error}"))
                .cure("See `handfast cluster status`. The same command can be given again."),
        })?;
        let _ = timeout(SETTLE_WITHIN / 2, until_succeeded(state, epoch)).await;
    }
    let _ = timeout(SETTLE_WITHIN, until_even(state)).await;
    Ok(state.status().await)
}

fn is_running(state: &State, epoch: u32) -> bool {
    !state.is_handing_over() && state.routing.epoch.load(Relaxed) == epoch
}

async fn until_succeeded(state: &State, epoch: u32) {
    let is_over = |target: &ForwardTarget| match target {
        ForwardTarget::Here(..) | ForwardTarget::Elsewhere(_) => {
            state.routing.epoch.load(Relaxed) > epoch
        }
        ForwardTarget::Closed => true,
        ForwardTarget::Vacant | ForwardTarget::Opening => false,
    };
    // It fails only without a sender, and `state` has one.
    drop(state.routing.owner.subscribe().wait_for(is_over).await);
}

/// Returns when each living node has a share, and no block has to move.
async fn until_even(state: &Arc<State>) {
    let nodes = state.living_nodes().await.unwrap_or(1);
    let mut tables = state.routing.table.subscribe();
    let even = tables.wait_for(|table| {
        table.as_ref().map(|table| &table.holders.map).is_some_and(|map| {
            map.shares.len() >= nodes
                && map.shares.iter().all(|share| map.step(share.number) == Step::Stay)
        })
    });
    drop(even.await);
}
