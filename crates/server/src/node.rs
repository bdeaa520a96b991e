//! The coordinator of a node, under the name that it had before [`handfast_node`].

pub use handfast_node::coordinator::{
    Begin, Command, Coordinator as Node, MakeResources, NodeSettings, Present, Rejected,
    StartError, WantedLocks,
};
