//! The content of an event store in a form that does not depend on its engine.

/// A piece of an event store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventItem {}
