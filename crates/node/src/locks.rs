//! Distributed locks: takes, renews, releases and shows them.

mod checks;
mod requests;
mod scope;
mod service;
mod transactions;
mod view;
mod waits;

pub(crate) use self::transactions::Taken;
pub use self::{checks::name, service::Locks, transactions::Refused};
