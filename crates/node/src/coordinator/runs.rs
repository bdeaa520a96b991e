//! The open transactions: the partition of their machines, their log, and their callers.

pub(super) mod callers;
mod erasure;
pub(super) mod loss;
pub(super) mod sleep;
pub(super) mod table;
