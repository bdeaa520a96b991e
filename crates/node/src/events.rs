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
pub(crate) use self::{
    reading::heads::Head,
    transactions::{
        participant::{AskEvents, ChangeEvents, EVENTS, EventStore, RemoteStore},
        work::{BranchWork, checked, hold_streams},
    },
};

#[cfg(test)]
mod tests;
