//! The event store of a node: applications append events to streams, and read them in one global
//! order.
//!
//! The crate `handfast-events` stores the events. This module adds validation, schemas, the
//! encryption of personal data, snapshots, retention, consumer groups and the store's part in
//! transactions. The server's routes call [`Events`], [`Groups`] and [`Projections`].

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
pub use self::{
    reading::heads::EventHead,
    transactions::{
        participant::{AskEvents, ChangeEvents, EVENTS, EventStore, RemoteStore},
        work::{BranchWork, checked},
    },
};

#[cfg(test)]
mod tests;
