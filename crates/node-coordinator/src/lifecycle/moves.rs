//! Moves blocks (the 256 hash slots of gids) to and from this node while it runs, so that a spread
//! cluster can rebalance when nodes join or leave. The node's share calls `taking` and `giving`
//! through `Coordinator::adopt` and `Coordinator::drain`.
//!
//! To the transactions of a block, a move is a restart, so it needs no protocol of its own. It
//! happens at a moment at which that restart loses nothing: no call is under way, and no run would
//! be aborted.

mod giving;
mod tables;
mod taking;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Instant,
};

/// For how long the blocks that are about to leave, and their transactions, have been waited for.
#[derive(Default)]
pub(super) struct Moves {
    /// Since when each block is draining.
    draining_since: BTreeMap<u8, Instant>,
    /// Since when each of these transactions keeps its block from leaving.
    needed_since: HashMap<Arc<str>, Instant>,
}
