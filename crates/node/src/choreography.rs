//! Work that the node begins by itself, when a message arrives or an event is missing.

pub mod flows;
mod retried_runs;
pub(crate) mod subscriptions;
