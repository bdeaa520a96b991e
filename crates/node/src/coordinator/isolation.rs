//! Keeps transactions apart: the queue, deadlocks, locks and snapshots.

pub(super) mod admission;
pub(super) mod cuts;
pub(super) mod deadlocks;
pub(super) mod gates;
pub(super) mod locking;
pub(super) mod serial;
pub(super) mod sessions;
