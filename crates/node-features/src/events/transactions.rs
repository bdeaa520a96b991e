//! Lets transactions use the event store, so that events are appended only if the other branches
//! commit too.
//!
//! In two-phase commit, the store is a `participant` that prepares the appends and reads which
//! `work` describes. It can also be the target of a message, which `delivery` appends as an event.

pub(super) mod delivery;
pub(super) mod participant;
pub(super) mod rows;
pub(super) mod work;
