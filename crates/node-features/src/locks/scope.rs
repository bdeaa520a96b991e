//! Hides the ids of other teams' transactions in responses about locks.
//!
//! An API token with a scope may see a lock whose holders or waiters are transactions outside that
//! scope. `requests.rs` passes each such response through here, which replaces those ids with a
//! placeholder.

use handfast_node_base::platform::scope::{HIDDEN, Scope};
use handfast_wire as wire;

fn hide(owner: &mut String, is_transaction: bool, scope: &Scope) {
    if is_transaction && !scope.shows_gid(owner) {
        *owner = HIDDEN.into();
    }
}

fn hide_holders(holders: &mut [wire::LockHolder], scope: &Scope) {
    holders.iter_mut().for_each(|it| hide(&mut it.owner, it.transaction, scope));
}

pub(super) fn lock(mut lock: wire::Lock, scope: &Scope) -> wire::Lock {
    hide_holders(&mut lock.holders, scope);
    lock.queue.iter_mut().for_each(|it| hide(&mut it.owner, it.transaction, scope));
    lock.history.iter_mut().for_each(|it| hide(&mut it.owner, it.transaction, scope));
    lock
}

pub(super) fn waits(mut all: wire::LockWaits, scope: &Scope) -> wire::LockWaits {
    for wire::LockWait { waiter, holders, .. } in &mut all.waits {
        hide(&mut waiter.owner, waiter.transaction, scope);
        hide_holders(holders, scope);
    }
    all
}
