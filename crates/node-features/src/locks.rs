//! Distributed locks, which applications and transactions acquire by name.
//!
//! An application holds a lock under a lease that it must renew, so a holder that dies does not
//! block others for ever. Each grant has a rising fencing token. The state machine of one lock is
//! in `handfast-core`; [`Locks`] runs these machines, and detects deadlocks among them.

mod checks;
mod requests;
mod scope;
mod service;
mod shares;
mod transactions;
mod view;
mod waits;

pub use self::requests::on_hold;
pub use self::{checks::name, service::Locks, transactions::Refused};
pub use self::{
    shares::{ByGid, ListLocks, ReleaseLocks, TakeLocks, TakeLocksResponse},
    transactions::{Held, LockRequester, Taken},
};
