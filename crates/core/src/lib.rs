//! The core of Handfast: state machines without clocks, threads, randomness or I/O.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! Read in this order: [`machine`] defines a machine and the write-ahead contract; [`transaction`]
//! is two-phase commit with presumed abort; [`shard`] is Handfast's own participant; [`protocol`]
//! holds the two other commit protocols, which both of them support; [`orphans`] finds branches
//! that a crash left prepared; [`lock`] is a distributed lock. The other modules hold the types
//! that these use.
//!
//! The server, the simulator and the exhaustive checker all run these same types.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod group;
pub mod key;
pub mod lock;
pub mod machine;
pub mod orphans;
pub mod protocol;
pub mod resource_locks;
pub mod shard;
pub mod share;
pub mod transaction;

pub mod gate;
pub mod id;
pub mod key_line;
pub mod labels;
pub mod lease;
pub mod limits;
pub mod outbox;
pub mod plan;
pub mod retry;
pub mod rules;
mod tagged;
pub mod time;
pub mod tries;
pub mod vote;
pub mod work;
