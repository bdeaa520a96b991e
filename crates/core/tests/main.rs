//! Tests of the machines.
#![allow(clippy::unwrap_used)]

mod branches;
mod gate;
mod golden;
mod group;
mod key;
mod leases;
mod lock;
mod misfits;
mod orders;
mod orphans;
mod outages;
mod peers;
mod protocol;
mod queued_runs;
mod records;
mod resource_locks;
mod restarts;
mod shard;
mod transaction;
mod waits;
