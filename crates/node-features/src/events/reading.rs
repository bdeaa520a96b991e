//! Reads events for clients.
//!
//! `read` serves requests for one page, which `pages` fills and `text` writes as JSON. `follow`
//! serves clients that stay connected for new events; they share the cache in `recent`, which
//! `watcher` fills.

pub(super) mod follow;
pub(super) mod gaps;
pub(super) mod heads;
pub(super) mod narrowing;
pub(super) mod page;
pub(super) mod pages;
pub(super) mod read;
pub(super) mod recent;
pub(super) mod text;
pub(super) mod watcher;
