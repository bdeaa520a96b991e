//! The state of a transaction, in its two halves.
//!
//! The *saved* state survives a crash, because it is nothing but the result of the records:
//!
//! * [`records`] lists what the log can hold, and [`record_parts`] has the types inside.
//! * [`check`] refuses a record that does not fit the state, and [`apply`] applies one that does.
//! * [`saved`] is the result. A branch that has a [`history`], [`items`] or [`failures`] keeps them
//!   there too.
//!
//! A crash loses the *live* state:
//!
//! * [`live`] has the waiting callers and the progress of each call, and [`voting`] the undecided
//!   run.
//! * [`evicted`] is the compact form of both, for a run that is dropped from memory while it waits.
//!
//! The saved state changes only by applying a record. The names of records and of their fields are
//! the format of the log, so they never change.

pub(super) mod apply;
pub(super) mod check;
pub(super) mod evicted;
pub(super) mod failures;
pub(super) mod history;
pub(super) mod items;
pub(super) mod live;
pub(super) mod record_parts;
pub(super) mod records;
pub(super) mod saved;
pub(super) mod voting;
