//! The requests about transactions and resources. Each is implemented once, here.

pub(super) mod at_holder;
mod begin;
pub(super) mod bulk;
pub(super) mod commands;
mod dry_run;
mod known;
pub(super) mod lists;
mod replies;
pub(super) mod scoped;
mod search;
mod signals;
pub(super) mod survey;
