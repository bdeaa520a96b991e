//! Idempotency keys: a request that is sent twice is done once.

mod checks;
mod error;
mod moves;
mod names;
mod requests;
mod secret;
mod service;
mod view;

pub use self::{
    checks::{HEADERS_BYTES_MAX, RESPONSE_BYTES_MAX, check_scope},
    error::KeyError,
    names::KeyBlocks,
    service::Keys,
};
