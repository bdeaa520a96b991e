//! Distributed locks. They are part of the node.

pub use handfast_node::locks::Locks;
