//! Recovery after a crash or a loss of data.

pub(super) mod lost_branches;
pub(super) mod lost_commit;
