//! The event store, its consumer groups, and the flows that follow its events.

pub(crate) mod event;
pub(crate) mod flow;
pub(crate) mod group;
