//! Consumer groups: workers that share the events of the store.

mod backlog;
mod bodies;
mod checks;
mod concerns;
mod keys;
mod loops;
mod metrics;
mod parking;
mod reader;
mod requests;
mod scope;
mod service;
mod subscribed;

mod troubles;
mod view;

pub use self::service::Groups;
#[doc(hidden)]
pub use self::{
    loops::Seen,
    subscribed::{AtBroker, Side},
};
