//! The features of a node that work without transactions: idempotency keys, distributed locks and
//! the event store. Each has a log of its own, so its load does not delay commits.
//!
//! This crate is a part of `handfast-node`, which re-exports what other programs may use.

pub mod events;
pub mod keys;
pub mod locks;
