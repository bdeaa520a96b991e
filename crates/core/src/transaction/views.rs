//! Read-only views of a transaction, for lists, operators and traces. They write no record and
//! request no effect.
//!
//! * [`branch_state`] names the state of each branch.
//! * [`summary`] gives the state and the words by which the log lists and filters transactions.
//! * [`trace`] and [`trace_history`] print inputs, records and effects as single lines.

pub(super) mod branch_state;
pub(super) mod summary;
pub(super) mod trace;
pub(super) mod trace_history;
