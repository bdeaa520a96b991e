//! What all APIs of Handfast share: the listener, the access checks, and the reading of requests.
//! It knows no feature.

pub mod auth;
pub mod door;
pub mod listen;
#[cfg(feature = "openapi")]
pub mod openapi;
pub mod outcome;
pub mod room;

pub(crate) mod body;
pub(crate) mod errors;
mod memory;
pub(crate) mod path_param;
pub(crate) mod query_params;

pub use handfast_node::problem::{Problem, codes};
