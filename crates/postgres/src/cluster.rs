//! Nodes on one store: who owns it, and how another takes over.
//!
//! "Taking over" in `docs/internals/cluster.md` has the rules and their reasons.

use std::time::Duration;

mod owned;
mod silence;
mod state;
mod status;
mod store;
mod target;
mod watch;

pub use owned::Owned;
pub use silence::WATCH_EVERY;
pub use status::{Health, Member, NodeRole, NodeStatus, Status};
pub use store::Store;
pub use target::StoreTarget;
pub use watch::Observation;

/// How long a backup or a restore waits for a store that is down. It covers a fail-over.
const COMMAND_PATIENCE: Duration = Duration::from_secs(60);
