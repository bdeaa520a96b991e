//! A node of Handfast as a library. It knows neither HTTP nor its disk.
//!
//! A [`Node`] is opened over a [`Storage`](handfast_storage::Storage), has a handle for each
//! feature, and is closed again. The handles take and return the types of `handfast-wire`, check
//! their input, and fail with a [`Problem`]. Most programs use them through the client of
//! `handfast-embedded`.
//!
//! A module imports only those that are declared before it. `ARCHITECTURE.md` shows the tree.

pub mod config;

pub mod problem;

mod platform;

pub mod keys;

pub mod locks;

pub mod events;

mod template;

pub mod coordinator;

pub mod sagas;

mod choreography;

mod operations;

mod lifecycle;

// These are the paths for other crates. Inside this crate, import from the modules above.
#[doc(hidden)]
pub use self::sagas::saga_test;
pub use self::{
    choreography::flows,
    config::Config,
    coordinator::{StartError, check_broker},
    lifecycle::{
        node::{Node, Participants},
        share::Share,
    },
    operations::{audit, loss_report as loss, overview},
    platform::{
        cluster::{node_calls as members, ownership},
        context, operator_commands as operator, partition_host as host, scope,
        shard_messages as peers, tasks,
    },
    problem::Problem,
};

/// Suggests the correct spelling of a mistyped word.
pub mod nearest {
    pub use crate::config::spelling::nearest;
}
