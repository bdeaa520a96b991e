//! The beginning of a run.

pub(super) mod joins;
pub(super) mod leased;
pub(super) mod sessions;
