//! The event store: facts in one order, with their schemas, subjects, snapshots, projections and
//! consumer groups.

mod admit;
mod change;
mod checks;
mod clock;
mod delivery;
mod depth;
mod follow;
mod gaps;
mod heads;
mod maintenance;
mod narrowing;
mod operate;
mod page;
mod pages;
mod participant;
mod precheck;
mod read;
mod recent;
mod retention;
mod rows;
mod scope;
mod search;
mod service;
mod side;
mod text;
mod watcher;
mod work;

pub mod groups;
pub mod projections;
mod schemas;
mod snapshots;
mod subjects;

pub use self::{
    follow::Follower,
    groups::Groups,
    page::{Framing, Page},
    precheck::Precheck,
    projections::Projections,
    service::{Closed, Events},
};
pub(crate) use self::{
    heads::Head,
    participant::{AskEvents, ChangeEvents, EVENTS, EventStore, RemoteStore},
    work::{BranchWork, checked, hold_streams},
};

#[cfg(test)]
mod tests;
