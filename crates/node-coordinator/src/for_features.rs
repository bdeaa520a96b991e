//! The methods through which the node's other features, such as sagas, flows and the operators'
//! overview, use the coordinator. They are public only because those features are in another crate,
//! and are hidden from the documentation.
//!
//! They get the parts that take requests or report. The parts that change runs (`runs`,
//! `isolation`, `execution`, `recovery`, `lifecycle`) are reached only by the methods here.

use std::{sync::Arc, time::Duration};

use handfast_core::{id::BranchId, share::Blocks, transaction::Saved};
use handfast_log::{LogError, LogReader};
use handfast_node_base::{platform::cluster::node_calls::Members, problem::Problem};
use handfast_node_features::events::Events;
use handfast_runtime::NotTaken;
use handfast_wire as wire;
use prometheus_client::registry::Registry;

use super::{
    Coordinator, Rejected, api::Api, brief_failures, model::view::details::live_after_restart,
    resources::Resources, role::Role, runs::Loss, telemetry::Telemetry,
};

impl Coordinator {
    /// The part that serves requests about transactions.
    pub fn api(&self) -> &Arc<Api> {
        self.0.api()
    }

    /// The part that knows whether this node may act, and which node holds a gid.
    pub fn role(&self) -> &Role {
        self.0.role()
    }

    /// The time that transactions see, in ms since 1970. It follows the test clock.
    pub fn transaction_time_ms(&self) -> u64 {
        self.0.runs().now_ms()
    }

    /// The longest that a timer waits for the outbox tables, in ms.
    pub const OUTBOX_HOLD_MS_MAX: u64 = crate::runs::outbox_time::OUTBOX_HOLD_MS_MAX;

    /// Lets the timers up to this time fire: the signals and cancellations that the outbox tables
    /// had then have reached their runs.
    pub fn note_outboxes_read(&self, to_ms: u64) {
        self.0.runs().note_outboxes_read(to_ms);
    }

    /// The part that counts outcomes and troubles.
    pub fn telemetry(&self) -> &Telemetry {
        self.0.telemetry()
    }

    /// The resources that can take part in transactions.
    pub fn participants(&self) -> &Resources {
        self.0.resources()
    }
}

/// For the stored sagas.
impl Coordinator {
    /// Replaces the suspensions and the limits of steps.
    pub fn set_call_rules(&self, rules: crate::CallRules) {
        self.0.execution().set_call_rules(rules);
    }

    /// How many sagas, steps and resources are suspended.
    pub fn suspension_count(&self) -> usize {
        self.0.execution().suspension_count()
    }
}

/// For the overview, and the counts of sagas.
impl Coordinator {
    /// How many transactions are open and do more than wait, and how many wait for an operator.
    pub fn open_and_stuck(&self) -> (u64, u64) {
        self.0.runs().open_and_stuck()
    }

    /// The last failures of a run that was read from the log, without their stacks.
    pub fn recorded_failures(saved: &Saved) -> Vec<wire::StepFailure> {
        let failures = |known| brief_failures(known, &live_after_restart(saved));
        saved.known.as_ref().map(failures).unwrap_or_default()
    }

    /// The gids of some damaged transactions.
    pub fn damaged_examples(&self, limit: usize) -> Vec<String> {
        self.0.runs().damaged_examples(limit)
    }

    /// The numbers of damaged transactions, and of those that the queue has refused lately.
    pub fn damaged_and_refused(&self) -> (u64, u64) {
        (self.0.runs().damaged(), self.0.isolation().refused_lately())
    }

    /// The last known state of the resources at this node. It calls nobody.
    pub fn local_resources(&self) -> Vec<wire::Resource> {
        self.0.recovery().resources_now()
    }

    /// The `done` and `refused` rules in the settings of a resource.
    pub fn responses_at(&self, resource: &str) -> Option<wire::Responses> {
        let rules = &self.participants().get(resource)?.responses;
        let done = rules.done.iter().fold(wire::Responses::default(), |all, it| all.done(&**it));
        Some(rules.refused.iter().fold(done, |all, it| all.refused(&**it)))
    }

    /// Whether branches of another cluster have stayed prepared at a resource since this start.
    pub fn has_abandoned_branches(&self, resource: &str) -> bool {
        self.0.recovery().has_abandoned_branches(resource)
    }

    /// The last known state of the resources at all shares.
    pub async fn cluster_resources(&self) -> Vec<wire::Resource> {
        self.0.recovery().with_shares(self.local_resources()).await
    }

    /// Reads the log, unless its store is down. `read` is told whether the log has several writers.
    pub async fn read_log<T: Send + 'static>(
        &self,
        read: impl FnOnce(&dyn LogReader, bool) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, Rejected> {
        let has_many_writers = self.0.runs().scans().has_many_writers();
        self.0.runs().read_unless_store_is_down(move |log| read(log, has_many_writers)).await
    }
}

/// For the report of a loss.
impl Coordinator {
    /// What the log of transactions has lost.
    pub fn loss(&self) -> &Loss {
        self.0.runs().loss()
    }

    /// Reads the held transactions again, and adds the resources' findings to `report`.
    pub async fn complete_loss_report(
        &self,
        report: impl FnOnce() -> wire::Loss,
    ) -> Result<wire::Loss, Rejected> {
        self.0.runs().read_held().await?;
        let mut loss = report();
        self.0.recovery().add_lost(&mut loss).await?;
        Ok(loss)
    }

    /// Commits or rolls back all prepared branches of the run of `branch`.
    pub async fn end_lost_branches(
        &self,
        branch: BranchId,
        (commits, anyway): (bool, bool),
        reason: String,
    ) -> Result<wire::EndedBranches, Problem> {
        self.0.recovery().end_lost(branch, (commits, anyway), reason).await
    }
}

/// For the life cycle of a node or a share.
impl Coordinator {
    /// As [`Coordinator::register`], with the metrics of cuts and spans.
    pub fn register_all(&self, registry: &mut Registry) {
        self.register(registry);
        self.0.isolation().register_cuts(registry);
        self.0.telemetry().spans().register(registry);
    }

    /// From now on, erases the runs' copies of the streams that are deleted or cut.
    pub fn erase_deleted_events(&self, events: &Events) {
        self.0.runs().erase_deleted_events(events);
    }

    /// Loads blocks that this share has just taken, and serves each when all of it is loaded.
    pub async fn adopt(&self, members: &Members, blocks: Blocks) -> Result<(), NotTaken> {
        self.0.adopt(members, blocks).await
    }

    /// Drops the draining blocks that are idle, and returns them. A run that a move would abort may
    /// take `grace` to finish.
    pub async fn drain(
        &self,
        members: &Members,
        blocks: Blocks,
        grace: Duration,
    ) -> Result<Blocks, NotTaken> {
        self.0.drain(members, blocks, grace).await
    }
}
