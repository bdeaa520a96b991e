//! Owns all parts of a running coordinator, and starts and stops them in a safe order. It also adds
//! resources while the node runs, and moves blocks (hash slots) between the nodes of a spread
//! cluster. These jobs touch every part, so they are above all of them, and the parts need not know
//! each other's order. The public `Coordinator` is a handle to [`Lifecycle`].

pub(super) mod adding;
mod claims;
mod hand_over;
mod moves;
mod roles;
pub(super) mod start;
pub(super) mod start_error;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use handfast_core::share::Blocks;
use parking_lot::Mutex;

pub(crate) use self::adding::ResourceChange;
use self::{adding::ResourceAdditions, moves::Moves};
use super::{
    api::{Api, replies},
    execution::Execution,
    isolation::Isolation,
    model::{VersionedTable, checks::Rules},
    recovery::Recovery,
    resources::Resources,
    role::Role,
    runs::Runs,
    telemetry::Telemetry,
};

/// All parts of a running coordinator.
pub(crate) struct Lifecycle {
    role: Arc<Role>,
    telemetry: Arc<Telemetry>,
    runs: Arc<Runs>,
    resources: Arc<Resources>,
    isolation: Arc<Isolation>,
    execution: Arc<Execution>,
    recovery: Arc<Recovery>,
    api: Arc<Api>,
    adding: ResourceAdditions,
    moves: Mutex<Moves>,
    reads_replies: bool,
    /// No node closes the tasks, so [`Lifecycle::stop`] does.
    owns_tasks: bool,
    /// Every resource was searched for orphans, or the search was tried.
    has_recovered: AtomicBool,
}

impl Lifecycle {
    pub(super) fn role(&self) -> &Role {
        &self.role
    }

    pub(super) fn telemetry(&self) -> &Telemetry {
        &self.telemetry
    }

    pub(super) fn runs(&self) -> &Arc<Runs> {
        &self.runs
    }

    pub(super) fn resources(&self) -> &Resources {
        &self.resources
    }

    pub(super) fn isolation(&self) -> &Arc<Isolation> {
        &self.isolation
    }

    pub(super) fn execution(&self) -> &Execution {
        &self.execution
    }

    pub(super) fn recovery(&self) -> &Arc<Recovery> {
        &self.recovery
    }

    pub(super) fn api(&self) -> &Arc<Api> {
        &self.api
    }

    pub(crate) fn is_ready(&self) -> bool {
        let ownership = self.role.ownership();
        let is_running = !self.role.is_stopping() && self.role.tasks().failure().is_none();
        let may_act = ownership.why_inactive_now().is_none() && ownership.check_available().is_ok();
        self.has_recovered.load(Ordering::Acquire)
            && is_running
            && may_act
            && !ownership.is_handing_over()
    }

    /// Starts to consume the replies at these resources, unless another node does.
    pub(crate) fn consume_replies<'a>(
        &self,
        rules: &Arc<VersionedTable<Rules>>,
        resources: impl Iterator<Item = &'a String>,
    ) {
        for resource in resources.filter(|_| self.reads_replies) {
            replies::consume(&self.api, rules, resource);
        }
    }

    /// Refuses new transactions, waits up to `grace` for running work, and closes the log.
    pub(crate) async fn stop(&self, grace: Duration) {
        self.role.begin_stop();
        // The partition's thread may be blocked until effects may leave; this ends that wait. If
        // this node must not act, no call leaves all the same.
        self.execution.allow_effects();
        self.isolation.admission().stop();
        match self.role.ownership().is_handing_over() {
            true => drop(tokio::time::timeout(grace, hand_over::drain(self)).await),
            false => drop(tokio::time::timeout(grace, self.runs.callers().emptied()).await),
        }
        self.runs.save_failures(Blocks::ALL);
        self.runs.close().await;
        self.telemetry.spans().stop();
        self.runs.callers().leave_all();
        if self.owns_tasks {
            self.role.tasks().close().await;
            self.release_resources().await;
        }
    }

    pub(crate) async fn release_resources(&self) {
        self.role.ownership().close();
        let all = self.resources.values().map(|resource| resource.participant.close());
        tokio::join!(join_all(all), self.execution.protocols().close());
    }
}
