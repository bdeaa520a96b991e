//! The servers of Handfast: the API of a node, the proxy and the shard.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Hidden items here may change.
//!
//! The node itself is [`handfast_node`]. This crate reads a request, calls the node, and answers.

mod about;
mod api;
mod boxed;
mod check;
pub mod cluster;
mod console;
pub mod features;
pub mod http;
pub mod logging;
pub mod proxy;
mod reload;
mod serve;
pub mod shard;

// The paths that parts of the node had in the first release.
pub mod config;
pub mod node;
pub mod transactions;

pub use handfast_node::{events, keys, locks, sagas};
pub use handfast_runtime::stop_point;

pub use self::{
    about::set_commit,
    api::{in_process_router, router},
    check::check,
    reload::Reloader,
    serve::{
        ServeError, ServeNodeError, prepare_process, serve, serve_for_development, serve_node,
        serve_on, serve_reloading,
    },
};
