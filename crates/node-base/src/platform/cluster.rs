//! A node among others: whether it may act, which blocks it holds, and how it calls the others.

pub mod held_blocks;
pub mod node_calls;
pub mod ownership;
pub mod scatter_gather;
