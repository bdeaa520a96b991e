//! Nodes on one store: who owns it, and how another takes over.
//!
//! "Taking over" in `docs/internals/cluster.md` has the rules and their reasons.

use std::time::Duration;

mod epochs;
mod holders;
mod leases;
mod migration;
mod owned;
mod promotion;
mod share;
mod silence;
mod spread;
mod state;
mod status;
mod store;
mod target;
mod watch;

pub use holders::Holders;
pub use leases::Silent;
pub use owned::Owned;
pub use share::OwnedShare;
pub use silence::WATCH_EVERY;
pub use status::{Health, Member, NodeRole, NodeStatus, Status};
pub use store::Store;
pub use target::StoreTarget;
pub use watch::Observation;

/// How long a backup or a restore waits for a store that is down. It covers a fail-over.
const COMMAND_PATIENCE: Duration = Duration::from_secs(60);
/// An append that has waited so long for its client belongs to a paused node.
const STUCK_AFTER_MS: i32 = 250;
