//! The servers of Handfast: the API of a node, the proxy and the shard.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! The node itself is [`handfast_node`]. This crate reads a request, calls the node, and answers.

mod about;
pub mod api;
mod boxed;
mod check;
pub mod cluster;
mod console;
pub mod http;
pub mod logging;
pub mod proxy;
mod reload;
mod serve;
mod settings_page;
pub mod shard;

pub use handfast_node::Config;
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
    settings_page::settings_page,
};
