//! The event store: facts in one order, with their schemas, subjects, snapshots, projections and
//! consumer groups.

mod checks;
mod reading;
mod scope;
mod service;
mod side;
mod transactions;
mod upkeep;
mod writing;

pub mod groups;
pub mod projections;
mod schemas;
mod snapshots;
mod subjects;

#[doc(hidden)]
pub use self::transactions::work::hold_streams;
pub use self::{
    groups::Groups,
    projections::Projections,
    reading::{
        follow::Follower,
        page::{Framing, Page},
    },
    service::{Closed, Events},
    writing::precheck::Precheck,
};
#[doc(hidden)]
pub use self::{
    reading::heads::Head,
    transactions::{
        participant::{AskEvents, ChangeEvents, EVENTS, EventStore, RemoteStore},
        work::{BranchWork, checked},
    },
};

#[cfg(test)]
mod tests;
