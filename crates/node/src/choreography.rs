//! Work that the node begins by itself, when a message or a row arrives, or an event is missing.

pub mod flows;
pub(crate) mod outboxes;
mod retried_runs;
pub(crate) mod subscriptions;
