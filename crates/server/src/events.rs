//! The event store of a node. It lives in [`handfast_node::events`].

pub use handfast_node::events::{Closed, Events};
