//! Compares the resources with the log, and finishes what a crash has left there.

pub(super) mod ended;
mod health;
mod inquiries;
mod lost;
pub(super) mod orphans;
mod reconcile;
mod roles;
mod strays;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;

use self::{health::Health, lost::ForeignClusterBranches, reconcile::Servers, strays::Strays};
pub(crate) use self::{
    health::{shares::ListResources, steps::ListOpenRuns},
    inquiries::Inquire,
    lost::held::HeldCommandVerdict,
    reconcile::shares::{Differences, EndedBranches, ServerChanged},
};
use super::{
    execution::Execution, isolation::Isolation, resources::Resources, role::Role, runs::Runs,
    telemetry::Telemetry,
};

/// What the searches have found at the resources.
pub(crate) struct Recovery {
    role: Arc<Role>,
    telemetry: Arc<Telemetry>,
    runs: Arc<Runs>,
    resources: Arc<Resources>,
    isolation: Arc<Isolation>,
    execution: Arc<Execution>,
    search_every: Duration,
    servers: Servers,
    health: Health,
    other_clusters: ForeignClusterBranches,
    strays: Strays,
    /// The epochs that were last seen to leave the polled map.
    ended_epochs: Mutex<VecDeque<u32>>,
}

impl Recovery {
    pub(crate) fn new(
        resources: &Arc<Resources>,
        isolation: &Arc<Isolation>,
        execution: &Arc<Execution>,
        search_every: Duration,
    ) -> Self {
        let runs = resources.runs();
        let (health, other_clusters, strays, ended_epochs) = Default::default();
        Self {
            role: Arc::clone(runs.role()),
            telemetry: Arc::clone(runs.telemetry()),
            runs: Arc::clone(runs),
            resources: Arc::clone(resources),
            isolation: Arc::clone(isolation),
            execution: Arc::clone(execution),
            search_every,
            servers: Servers::new(),
            health,
            other_clusters,
            strays,
            ended_epochs,
        }
    }
}
