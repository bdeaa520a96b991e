//! Distributed locks: takes, renews, releases and shows them.

mod checks;
mod requests;
mod scope;
mod service;
mod shares;
mod transactions;
mod view;
mod waits;

#[doc(hidden)]
pub use self::requests::on_hold;
pub use self::{checks::name, service::Locks, transactions::Refused};
#[doc(hidden)]
pub use self::{
    shares::{ByGid, ListLocks, ReleaseLocks, TakeLocks, Took},
    transactions::{Asker, Held, Taken},
};
