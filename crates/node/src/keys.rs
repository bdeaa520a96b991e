//! Idempotency keys: a request that is sent twice is done once.

mod checks;
mod error;
mod requests;
mod secret;
mod service;
mod view;

pub use self::{
    checks::{HEADERS_BYTES_MAX, RESPONSE_BYTES_MAX, check_scope},
    error::KeyError,
    service::Keys,
};
