//! Builds the parts, starts their tasks, adds resources, moves blocks, and stops.

pub(super) mod adding;
pub(super) mod claims;
pub(super) mod hand_over;
pub(super) mod moves;
pub(super) mod start;
