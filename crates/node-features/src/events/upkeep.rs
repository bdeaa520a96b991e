//! Keeps the event store from growing without end, and its clock correct.
//!
//! `retention` stores the rules by which events expire, and `maintenance` applies them in the
//! background. `clock` warns of wrong times, and `operate` has the operator commands.

pub(super) mod clock;
pub(super) mod maintenance;
pub(super) mod operate;
pub(super) mod retention;
