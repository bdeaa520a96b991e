//! The types of requests, their checks, and the views of transactions. Nothing here does I/O.

pub(super) mod attempts;
pub mod checks;
pub(super) mod conditions;
mod convert;
pub(super) mod filling;
pub(super) mod growing;
pub(super) mod messages;
pub(super) mod records;
pub(super) mod replies;
pub(super) mod requests;
pub(super) mod responses;
pub(super) mod trace_id;
pub(super) mod view;
