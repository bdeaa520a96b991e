//! Simulation and model checking of the production machines.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! [`mod@walk`] takes random schedules of large worlds, [`check`] takes every schedule of a small
//! one, and the [`lab`] measures commit protocols and locks in virtual time. All of them drive the
//! same simulated nodes, see [`world`]. Locks, idempotency keys and consumer groups have models of
//! their own, see [`single`], and so have [`sessions`], their [`leases`], runs with [`waits`],
//! [`isolation`] across databases, and nodes that share a store, see [`cluster`] and [`shares`].
#![forbid(unsafe_code)]

pub mod check;
pub mod cluster;
pub mod coverage;
pub mod explore;
pub mod groups;
pub mod invariants;
pub mod isolation;
pub mod joins;
pub mod keys;
pub mod lab;
pub mod leases;
pub mod locks;
pub mod mutants;
pub mod published;
mod random;
mod refinement;
pub mod scans;
mod seeded;
pub mod sessions;
pub mod shares;
pub mod single;
mod sorted;
pub mod trace;
pub mod tries;
mod turns;
pub mod virtual_time;
pub mod waits;
pub mod walk;
pub mod world;
