//! Distributed locks: takes, renews, releases and shows them.

mod checks;
mod requests;
mod scope;
mod service;
mod shares;
mod transactions;
mod view;
mod waits;

pub use self::{checks::name, service::Locks, transactions::Refused};
pub(crate) use self::{
    requests::on_hold,
    shares::{ByGid, ListLocks, ReleaseLocks, TakeLocks, Took},
    transactions::{Asker, Held, Taken},
};
