//! The event store inside transactions: as a participant that prepares, and as the target of a
//! delivery.

pub(super) mod delivery;
pub(super) mod participant;
pub(super) mod rows;
pub(super) mod work;
