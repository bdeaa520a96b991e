//! Implements the requests about transactions and resources: begin, commit, operator commands,
//! sessions, signals, lists and the polls of workers. Each request is implemented once, here, so
//! that it behaves alike for the HTTP server, an embedding program and another node.
//!
//! A request has two layers. [`scoped::ScopedApi`] takes the types of the wire, and checks them and
//! the token's scope; [`Api`] takes checked requests, and uses the lower parts of the coordinator
//! to carry them out. The files of this folder add methods to both.

mod adding;
mod at_holder;
mod begin;
pub(super) mod bulk;
mod commands;
mod cuts;
mod details;
mod dry_run;
pub(super) mod erase;
mod extend;
pub(super) mod joins;
mod known;
mod leases;
mod lists;
mod queues;
pub(super) mod replies;
mod reschedule;
mod resolve;
pub(super) mod scoped;
mod search;
pub(super) mod sessions;
mod signals;
mod start_terms;
mod starts;
mod survey;
pub(super) mod transactions;
mod tries;
mod troubles;
mod workers;

use std::{
    sync::{Arc, Once},
    time::Duration,
};

use handfast_core::transaction::{Live, Saved};
use handfast_wire as wire;
use prometheus_client::registry::Registry;

pub(crate) use self::{
    at_holder::{ChangeTransaction, ShowTransaction},
    cuts::ReadSnapshot,
    scoped::ScopedApi,
    sessions::AddedSession,
    survey::Survey,
    transactions::OperatorCommand,
    workers::shares::{ExchangeWithWorker, ListWorkers, WaitForWorker},
};
use super::{
    execution::Execution,
    isolation::Isolation,
    leases::Leases,
    model::{Rejected, trace_id, view},
    recovery::Recovery,
    resources::Resources,
    role::Role,
    runs::Runs,
    telemetry::Telemetry,
};

/// Answers requests that are checked already. [`scoped::ScopedApi`] takes those of the wire.
pub struct Api {
    role: Arc<Role>,
    telemetry: Arc<Telemetry>,
    runs: Arc<Runs>,
    resources: Arc<Resources>,
    leases: Arc<Leases>,
    isolation: Arc<Isolation>,
    execution: Arc<Execution>,
    recovery: Arc<Recovery>,
    retention: Duration,
    dropped_labels_warning: Once,
}

impl Api {
    pub(crate) fn new(
        resources: &Arc<Resources>,
        isolation: &Arc<Isolation>,
        execution: &Arc<Execution>,
        recovery: &Arc<Recovery>,
        retention: Duration,
    ) -> Self {
        let runs = resources.runs();
        Self {
            role: Arc::clone(runs.role()),
            telemetry: Arc::clone(runs.telemetry()),
            runs: Arc::clone(runs),
            resources: Arc::clone(resources),
            leases: Arc::clone(isolation.leases()),
            isolation: Arc::clone(isolation),
            execution: Arc::clone(execution),
            recovery: Arc::clone(recovery),
            retention,
            dropped_labels_warning: Once::new(),
        }
    }

    /// Whether the store can keep labels, failures and restarts.
    pub fn is_migrated(&self) -> bool {
        self.runs.is_migrated()
    }

    /// How long the log keeps a finished transaction.
    pub fn retention_ms(&self) -> u64 {
        u64::try_from(self.retention.as_millis()).unwrap_or(u64::MAX)
    }

    /// Prometheus text, with the metrics of other features.
    pub(crate) async fn metrics(&self, others: &Registry) -> String {
        let resources = self.recovery.resource_views().await;
        let troubles = self.telemetry.troubles();
        let open = (self.runs.open_and_stuck(), troubles.mixed(), troubles.waiting.by_kind());
        let messages = self.execution.protocols().counts();
        let deadlines = troubles.first_deadlines_of_stuck_runs().into_iter();
        let left = deadlines.map(|(saga, at_ms)| (saga, at_ms.saturating_sub(self.runs.now_ms())));
        self.telemetry.metrics().text(others, open, messages, &resources, left)
    }

    /// The current state of a transaction, with its timeline.
    pub(crate) async fn show(
        &self,
        gid: &str,
        with_values: bool,
    ) -> Result<wire::Transaction, Rejected> {
        let detailed = |(saved, live): (Saved, Live)| {
            let mut shown = self.execution.shown(gid, &saved, &live)?;
            if let Some(known) = &saved.known {
                shown.view.trace_id = trace_id::trace_id(gid, self.runs.cluster(), known);
                if with_values {
                    view::add_values(&mut shown.view, known, &live);
                    self.execution.hide_credentials_in_calls(&mut shown.view);
                }
            }
            Some(shown)
        };
        let look = async || Ok::<_, Rejected>(self.runs.look(gid).await?.and_then(detailed));
        let shown = match look().await? {
            Some(shown) => shown,
            None => match self.isolation.admission().queued(gid) {
                Some(queued) => return Ok(view::queued(gid, queued)),
                // It may have moved from the queue to its machine meanwhile.
                None => look().await?.ok_or(Rejected::NoSuchTransaction)?,
            },
        };
        let mut entries = self.runs.entries(gid).await?;
        self.execution.hide_credentials_in_records(&shown.view, &mut entries);
        let mut shown = shown.with_timeline(&entries);
        self.isolation.named_locks().refresh(&mut shown).await;
        self.execution.add_outputs(&mut shown).await;
        Ok(shown)
    }
}
