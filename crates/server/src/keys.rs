//! Idempotency keys. They are part of the node.

pub use handfast_node::keys::{HEADERS_BYTES_MAX, KeyError, Keys, RESPONSE_BYTES_MAX};
