//! What all APIs of Handfast share: the listener, the access checks, the reading of requests, and
//! the answers for errors.

pub mod auth;
pub mod codes;
pub mod door;
pub mod listen;
#[cfg(feature = "openapi")]
pub mod openapi;
pub mod room;

pub(crate) mod asked;
pub(crate) mod body;
mod memory;
pub(crate) mod path_param;
mod problem;

pub use self::problem::Problem;
