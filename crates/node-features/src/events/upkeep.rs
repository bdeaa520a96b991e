//! What keeps the event store in order over time: retention rules, the background work that applies
//! them, and operator commands.

pub(super) mod clock;
pub(super) mod maintenance;
pub(super) mod operate;
pub(super) mod retention;
