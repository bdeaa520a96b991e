//! The life of a node's share: join, work, hand over. It goes on beside the owner's, and fails
//! without it.

use std::{
    future::pending,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use handfast_log::LogError;
use handfast_node::Share;
use handfast_postgres::{OwnedShare, Store};
use handfast_storage::Storage as _;
use tokio::time::{sleep, timeout};

use super::{
    ClusterError,
    calls::Calls,
    life::{call, cause, may_pass, unless_stuck},
    routes,
    state::{ForwardTarget, State},
};
use crate::{api::Part, http::room::Room};

/// The time between two attempts to get a share.
const JOIN_EVERY: Duration = Duration::from_millis(250);
/// From this difference to the node's clock on, the store's clock may be wrong.
const CLOCKS_DIFFER: Duration = Duration::from_secs(60);

/// Has a share from when the cluster is spread until the node stops.
pub(super) async fn run(state: &Arc<State>, store: &Store) -> Result<(), ClusterError> {
    let mut tables = state.routing.table.subscribe();
    loop {
        tokio::select! {
            biased;
            () = state.stopping() => return Ok(()),
            _ = tables.wait_for(Option::is_some) => {}
        }
        match call(store, Store::join_share).await {
            Ok(Some(owned)) => hold(state, owned).await?,
            Ok(None) | Err(LogError::Unavailable { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let _ = timeout(JOIN_EVERY, state.stopping()).await;
    }
}

/// Has a share for one epoch.
async fn hold(state: &Arc<State>, owned: OwnedShare) -> Result<(), ClusterError> {
    let (number, epoch, owned) = (owned.number(), owned.epoch(), Arc::new(owned));
    state.set_share_target(epoch, ForwardTarget::Opening);
    let (config, calls) = (state.reloader.config(), Arc::new(Calls(Arc::clone(state))));
    let had_wrong_clock = clocks_differ(&owned);
    let opening = Share::open(&config, owned.clone(), calls);
    let share = match unless_stuck(state, &*owned, opening).await {
        Ok(share) => share,
        Err(error) => {
            state.set_share_target(epoch, ForwardTarget::Vacant);
            if !cause(&error).is_some_and(may_pass) {
                return Err(error.into());
            }
            tracing::warn!(%error, epoch, "the start of this node's share was interrupted");
            return Ok(());
        }
    };
    state.reloader.attach_share(&share, &config);
    share.coordinator().limit_queue(Room::in_cluster(&state.config).requests);
    state.routing.key_blocks.get_or_init(|| share.keys().blocks());
    let part = Part::Share(share.clone());
    state.set_share_target(epoch, ForwardTarget::Here(part.clone(), routes::of_share(part)));
    tracing::info!(share = number, epoch, "this node has a share");
    let failure = tokio::select! {
        biased;
        error = share.failed() => Some(error),
        () = state.stopping() => None,
        () = until_clock_is_corrected(&owned, had_wrong_clock) => None,
    };
    if failure.is_none() {
        tracing::info!(share = number, epoch, "handing over the share");
        share.hand_over(state.grace()).await;
    }
    state.reloader.detach_share();
    state.set_share_target(epoch, ForwardTarget::Vacant);
    share.close(state.grace()).await;
    match failure {
        Some(error) if !may_pass(&error) => return Err(ClusterError::Failed(error)),
        Some(error) => tracing::warn!(%error, epoch, "this node has lost its share"),
        None => {}
    }
    Ok(())
}

/// A share reads the time by which keys expire only when it opens, so that a jump expires none. If
/// the store's clock was wrong just then, the share must open again once it is right.
async fn until_clock_is_corrected(owned: &OwnedShare, had_wrong_clock: bool) {
    if !had_wrong_clock {
        return pending().await;
    }
    tracing::warn!("the clocks of this node and of the store differ by more than a minute");
    while clocks_differ(owned) {
        sleep(JOIN_EVERY).await;
    }
}

fn clocks_differ(owned: &OwnedShare) -> bool {
    let own = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let stored = owned.spread().map(|spread| Duration::from_millis(spread.now_ms()));
    stored.is_some_and(|stored| stored.abs_diff(own) > CLOCKS_DIFFER)
}
