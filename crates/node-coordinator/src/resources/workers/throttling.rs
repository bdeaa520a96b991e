//! Keeps calls from the workers, and releases them again, as limits and suspensions require.

use std::sync::Arc;

use super::Workers;
use crate::resources::limiter::RateTurn;

impl Workers {
    /// Lets no worker take the call of a branch. Returns whether one may be running it already.
    pub(crate) fn throttle(&self, gid: &Arc<str>, branch: &str) -> bool {
        self.update_and_wake(None, |state| {
            state.table.change_call(gid, branch, |call| {
                call.is_throttled = true;
                call.caller.turn = None;
            })
        })
    }

    /// Lets no worker take any of the present calls.
    pub(crate) fn throttle_all(&self) {
        self.update_and_wake(None, |state| {
            let calls = state.table.calls().map(|(gid, call, _)| (gid.into(), call.branch.clone()));
            for (gid, branch) in Vec::<(Arc<str>, Arc<str>)>::from_iter(calls) {
                state.table.change_call(&gid, &branch, |call| call.is_throttled = true);
            }
        });
    }

    /// Lets a worker take the call of a branch.
    pub(crate) fn release(&self, gid: &Arc<str>, branch: &str, turn: Option<RateTurn>) {
        self.update_and_wake(None, |state| {
            state.table.change_call(gid, branch, |call| {
                call.is_throttled = false;
                call.caller.turn = turn;
            })
        });
    }

    /// Whether a worker takes the calls of this `name@version` and this gid, once it has room.
    pub(crate) fn has_worker(&self, saga: &str, gid: &str) -> bool {
        self.state.lock().workers.values().any(|worker| worker.takes(saga, gid))
    }
}
