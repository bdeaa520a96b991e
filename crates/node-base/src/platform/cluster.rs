//! What a node needs to work beside other nodes. `ownership` decides whether the node may act at
//! all, since two nodes that decide the same transaction would contradict each other.
//!
//! The other modules serve a spread cluster, in which names fall into 256 *blocks* (hash slots),
//! and each node runs a *share* (partition) of them. They track the blocks of this node, and send
//! calls to the other nodes.

pub mod held_blocks;
pub mod node_calls;
pub mod ownership;
pub mod scatter_gather;
