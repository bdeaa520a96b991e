//! The requests that change the event store.
//!
//! `admit` handles appends, and `change` closes streams and deletes their events. `depth` and
//! `precheck` validate events, and `search` evaluates the queries that an append has as conditions.

pub(super) mod admit;
pub(super) mod change;
pub(super) mod depth;
pub(super) mod precheck;
pub(super) mod search;
