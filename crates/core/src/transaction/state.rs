//! The saved and the live state of a transaction.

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
