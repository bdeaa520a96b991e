//! How a request reaches a node: the addresses and tokens, one HTTP call with its retries, and the
//! pauses between attempts.

pub(crate) mod backoff;
pub(crate) mod http;
pub(crate) mod link;
