//! Blocks that come to a share's coordinator, or leave it, while it runs.
//!
//! To the transactions of a block a move is a restart, at a moment at which it loses nothing: no
//! call is under way, and no run would be aborted.

mod giving;
mod tables;
mod taking;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Instant,
};

/// What keeps the blocks here that are about to leave.
#[derive(Default)]
pub(super) struct Moves {
    /// Since when each block is draining.
    draining_since: BTreeMap<u8, Instant>,
    /// Since when each of these transactions keeps its block from leaving.
    needed_since: HashMap<Arc<str>, Instant>,
}
