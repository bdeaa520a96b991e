//! Compares the resources with the log, and finishes the branches that a crash has left there. The
//! machines resume their recorded transactions by themselves, but they cannot know of a prepared
//! branch without a record, or of a commit that a database has lost. `lifecycle` starts a regular
//! search of each resource for such branches. The same part checks the health of resources, answers
//! participants that ask for a decision, and helps operators after a loss of the log's end.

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

/// The state of recovery: the results of the searches at the resources, and the parts that it acts
/// on.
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
    /// The epochs of the shares that have most recently left the polled map of the cluster.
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
