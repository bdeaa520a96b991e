//! Consumer groups, with which several workers divide the events of the store among themselves.
//!
//! A worker takes a batch of events under a lease, and acknowledges them. Events with the same key
//! are handled in order, and a key whose event fails too often can be parked: set aside until an
//! operator retries or skips the event. The state machine of a group is in `handfast-core`; this
//! module runs it, reads the store for it, and serves the API's requests.

mod backlog;
mod bodies;
mod checks;
mod concerns;
mod keys;
mod loops;
mod loss;
mod metrics;
mod needs;
mod parking;
mod reader;
mod requests;
mod scope;
mod service;
mod subscribed;

mod troubles;
mod view;

pub(crate) use self::needs::Needs;
pub use self::service::Groups;
pub use self::{
    loops::Seen,
    loss::LossVerdict,
    subscribed::{BrokerProgress, SubscriptionPart},
};
