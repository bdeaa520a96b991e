//! The resources: their participants, claims and health.

pub(super) mod event_store;
pub(super) mod pace;
pub(super) mod resource;
