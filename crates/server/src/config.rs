//! The configuration of a node, and its reference page.

mod page;

pub use handfast_node::config::*;

/// The table of settings.
pub mod table {
    pub use handfast_node::config::table::*;

    pub use super::page::markdown;
}
