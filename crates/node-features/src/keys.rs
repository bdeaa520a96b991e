//! Idempotency keys, with which a service carries out a request only once although it is sent
//! twice.
//!
//! The service begins a run under the request's key, does the work under a lease, and stores its
//! response. A repeat of the request gets that response. The state machine of a key is in
//! `handfast-core`; [`Keys`] runs it for a node or a proxy.

mod checks;
mod error;
mod former_caller;
mod moves;
mod names;
mod requests;
mod secret;
mod service;
mod view;

pub use self::{
    checks::{HEADERS_BYTES_MAX, RESPONSE_BYTES_MAX, check_scope},
    error::KeyError,
    former_caller::{BeginFormerKey, FindKey},
    names::KeyBlocks,
    service::Keys,
};
