//! A node of Handfast as a library. It knows neither HTTP nor its disk.
//!
//! Applications need only `handfast-client` or `handfast-embedded`. Any item here may change.
//!
//! A [`Node`] is opened over a [`Storage`](handfast_storage::Storage), has a handle for each
//! feature, and is closed again. The handles take and return the types of `handfast-wire`, check
//! their input, and fail with a [`Problem`]. Most programs use them through the client of
//! `handfast-embedded`.
//!
//! This crate has sagas, flows, the operators' views and the node's life cycle. It re-exports the
//! three crates below it, which `ARCHITECTURE.md` shows. A module imports only those that are
//! declared before it.

pub mod sagas;

mod choreography;

mod operations;

mod lifecycle;

// These are the paths for other crates. Inside this crate, import an item from where it is defined.
pub use handfast_node_base::{
    config::{self, Config},
    platform::{
        cluster::{node_calls as members, ownership},
        context, operator_commands as operator, partition_host as host, scope,
        shard_messages as peers, tasks,
    },
    problem::{self, Problem},
};
pub use handfast_node_coordinator::{self as coordinator, StartError, check_broker};
pub use handfast_node_features::{events, keys, locks};

pub use self::{
    choreography::flows,
    lifecycle::{
        node::{Node, Participants},
        share::Share,
    },
    operations::{audit, loss_report as loss, overview},
};
pub use self::{lifecycle::node::SearchRights, sagas::saga_test};

/// Suggests the correct spelling of a mistyped word.
pub mod nearest {
    pub use handfast_node_base::config::spelling::nearest;
}
