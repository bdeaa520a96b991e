//! Views of a transaction.

pub(super) mod branch_state;
pub(super) mod summary;
pub(super) mod trace;
pub(super) mod trace_history;
