//! Tests of the simulator, and the checks of the production machines.
#![allow(clippy::unwrap_used)]

mod bound;
mod check;
mod cluster;
mod fold;
mod groups;
mod isolation;
mod joins;
mod key_limits;
mod keys;
mod lab;
mod leases;
mod locks;
mod misfits;
mod mistakes;
mod mutants;
mod outages;
mod outbox;
mod page;
mod published;
mod queued_runs;
mod refinement;
mod restarts;
mod scans;
mod sessions;
mod shares;
mod single;
mod steps;
mod tables;
mod tries;
mod waits;
mod walk;
mod worlds;

/// With the system's allocator, an exploration spends a fifth of its time allocating.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
