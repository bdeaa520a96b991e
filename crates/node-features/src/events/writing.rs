//! Requests that change the event store: appends with their checks, and the closing and deletion of
//! streams.

pub(super) mod admit;
pub(super) mod change;
pub(super) mod depth;
pub(super) mod precheck;
pub(super) mod search;
