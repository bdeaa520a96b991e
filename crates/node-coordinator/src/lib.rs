//! The coordinator of a node: runs transactions, and recovers them.
//!
//! This crate is a part of `handfast-node`, which re-exports what other programs may use.
//!
//! Decisions are in the partition's log, and nowhere else. The coordinator holds only the callers
//! that wait, the calls that run, and the last known state of the resources. Each of its parts
//! imports only those below it: see `ARCHITECTURE.md`. The handles here have no logic.

mod api;
mod execution;
mod for_features;
mod incoming_calls;
mod isolation;
mod leases;
mod lifecycle;
mod model;
mod recovery;
mod resources;
mod role;
mod runs;
mod telemetry;
mod transactions;

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, Cluster},
    rules::Rules,
    transaction::Branch,
};
use handfast_node_base::{
    config::Config,
    platform::{cluster::ownership::Ownership, context::Context, scope::Scope},
};
use handfast_wire as wire;
use prometheus_client::{metrics::gauge::ConstGauge, registry::Registry};

pub(crate) use self::model::view::details::brief_failures;
pub use self::{
    api::{bulk::BulkCommand, erase::PlannedErasure, scoped::ScopedApi},
    model::{
        CallKind, Filling, NewOutput, Received, SERVICE_REFUSED,
        call_rules::{CallLimit, CallRules, SagaStep},
        command_input, fault,
        functions::{message_without_exception, runs_function},
        known_from, messages_of, next_try, other_values, reply_input, require_marks,
        start_deliveries, unfilled, verdict,
        view::{abort_reason, finding, reason_in_brief, value as param_value},
    },
    resources::saga_starter::SagaStarter,
    role::holder_response::{HolderResponse, encode_response},
    telemetry::{
        outcomes::{FailedRun, RecentOutcomes},
        pending_starts::StartsByVersion,
        positions::RunPosition,
        troubles::WaitingRuns,
    },
};
pub use self::{
    api::{joins::Joined, sessions::AddedSession, transactions::OperatorCommand},
    lifecycle::{
        adding::ResourceChange,
        start::{CoordinatorSettings, MakeResources, NodeSettings},
        start_error::StartError,
    },
    model::{
        checks,
        requests::{Begin, Present, Rejected, WantedLocks},
    },
    resources::{brokers::check_broker, workers::protocol as workers},
    transactions::Transactions,
};
use self::{lifecycle::Lifecycle, model::checks::trace::Trace};
pub use handfast_core::transaction::Command;

/// A running coordinator, which takes checked requests in the types of the core. [`Transactions`]
/// takes those of the API. Cheap to clone.
#[derive(Clone)]
pub struct Coordinator(Arc<Lifecycle>);

impl Coordinator {
    /// Takes the log of transactions, loads the open ones, and starts recovery. Blocks, and must
    /// run inside tokio.
    ///
    /// # Errors
    /// It did not start; nothing has happened.
    pub fn open(context: &Context, settings: CoordinatorSettings) -> Result<Self, StartError> {
        Self::open_throttled(context, settings, CallRules::default())
    }

    /// As [`Coordinator::open`]. The calls that recovery repeats obey these rules already.
    pub fn open_throttled(
        context: &Context,
        settings: CoordinatorSettings,
        rules: CallRules,
    ) -> Result<Self, StartError> {
        let CoordinatorSettings { config, locks, events, participants } = settings;
        Lifecycle::open(context, config, Some((locks, events)), participants, rules).map(Self)
    }

    /// As [`Coordinator::open`], for a share. It begins without blocks.
    pub fn open_share(context: &Context, config: &Config) -> Result<Self, StartError> {
        Lifecycle::open(context, config, None, Vec::new(), CallRules::default()).map(Self)
    }

    /// As [`Coordinator::open`], on a log that the caller has opened. [`Coordinator::stop`] then
    /// also ends its tasks and gives up its claims.
    ///
    /// # Errors
    /// It did not start; nothing has happened.
    pub fn start(settings: NodeSettings) -> Result<Self, StartError> {
        Lifecycle::start(settings).map(Self)
    }

    /// The cluster's name.
    pub fn cluster(&self) -> &Cluster {
        self.0.runs().cluster()
    }

    /// The time for all that a transaction sees, in ms since 1970. It follows the test clock.
    pub fn now_ms(&self) -> u64 {
        self.0.runs().now_ms()
    }

    /// True once every resource was searched for orphans, or the search was tried. False while the
    /// node is stopping or must not act.
    pub fn is_ready(&self) -> bool {
        self.0.is_ready()
    }

    /// Whether this node may act.
    pub fn ownership(&self) -> &Ownership {
        self.0.role().ownership()
    }

    /// The same as [`Ownership::why_inactive`].
    pub async fn doubt(&self) -> Option<String> {
        self.ownership().why_inactive().await
    }

    /// Prometheus text, with the metrics of other features.
    pub async fn metrics(&self, others: &Registry) -> String {
        self.0.api().metrics(others).await
    }

    /// Adds the metrics of the queue, and whether the node may act.
    pub fn register(&self, registry: &mut Registry) {
        self.0.isolation().register(registry);
        let is_fenced = u64::from(self.ownership().why_inactive_now().is_some());
        let help = "1 while the node must not act, because another one may be at work";
        registry.register("node_fenced", help, ConstGauge::new(is_fenced));
    }

    /// Sets how many requests the API serves at once. An eighth of them never waits in the queue.
    /// Without this, as many wait as the program has asked for.
    pub fn limit_queue(&self, requests: usize) {
        self.0.isolation().limit_queue(requests);
    }

    /// All resources.
    pub async fn resources(&self) -> Vec<wire::Resource> {
        self.0.recovery().resource_views().await
    }

    /// Refuses new transactions, waits up to `grace` for the callers that wait, syncs and closes
    /// the log. Unfinished transactions continue at the next start.
    pub async fn stop(&self, grace: Duration) {
        self.0.stop(grace).await;
    }

    /// Closes the participants, which gives up their claims. The tasks must be closed before: one
    /// that still called a resource could disturb the next node.
    pub async fn release_resources(&self) {
        self.0.release_resources().await;
    }
}

/// The requests. After an error nothing has happened, and [`Rejected`] says why.
impl Coordinator {
    /// Runs a transaction. Answers when it is decided or applied, or with outcome `unknown` when
    /// the wait is over. A request with a known gid and the same content attaches to that
    /// transaction. The state `preparing` without any branch means that it may not have begun.
    pub async fn begin(&self, begin: Begin) -> Result<wire::Transaction, Rejected> {
        self.0.api().submit_and_wait(begin, &Trace::default(), &|| {}).await
    }

    /// The current state of a transaction, with its timeline.
    pub async fn transaction(&self, gid: &str) -> Result<wire::Transaction, Rejected> {
        self.0.api().show(gid, false).await
    }

    /// A page of transactions, newest first. `WrongState` means an invalid filter.
    pub async fn list(&self, filter: wire::ListFilter) -> Result<wire::TransactionPage, Rejected> {
        self.0.api().list_within(filter, &Scope::ALL).await
    }

    /// The current state of a transaction with a plan.
    pub async fn present(&self, gid: &str) -> Result<Present, Rejected> {
        self.0.api().present(gid).await
    }

    /// Adds a branch to an open transaction. Returns whether it was added, and the current state of
    /// the transaction. A step that runs before the caller's `:commit` counts only when it is done.
    pub async fn add(
        &self,
        gid: &str,
        branch: Branch,
        wait_ms: u64,
    ) -> Result<(bool, wire::Transaction), Rejected> {
        self.add_with(gid, branch, None, wait_ms).await
    }

    /// As [`Coordinator::add`], for a branch that may have rules.
    pub async fn add_with(
        &self,
        gid: &str,
        branch: Branch,
        rules: Option<Rules>,
        wait_ms: u64,
    ) -> Result<(bool, wire::Transaction), Rejected> {
        self.0.api().add(gid, branch, rules, wait_ms).await
    }

    /// Sends a command to a transaction; `reason` and `by` are kept for the audit trail. Returns
    /// the machine's answer, or the current state when `wait_ms` is over.
    pub async fn command(
        &self,
        gid: &str,
        command: Command,
        (reason, by): (&str, &str),
        wait_ms: u64,
    ) -> Result<wire::Transaction, Rejected> {
        self.0.api().command(gid, command, (reason, by), wait_ms).await
    }

    /// What a command would do now, up to the calls that would leave. Nothing is changed.
    pub async fn dry_run(
        &self,
        gid: &str,
        command: Command,
        (reason, by): (&str, &str),
    ) -> Result<wire::DryRun, Rejected> {
        self.0.api().dry_run(gid, command, (reason, by)).await
    }

    /// The names of the stuck branches: only the one called `named`, and only those at the resource
    /// `at`, if these are given. It is an error if none matches.
    pub async fn stuck(
        &self,
        gid: &str,
        named: Option<&str>,
        at: Option<&str>,
    ) -> Result<Vec<String>, Rejected> {
        self.0.api().stuck(gid, named, at).await
    }

    /// The names of the branches that may be lost, at one resource if it is given. It is an error
    /// if none matches.
    pub async fn lost(&self, gid: &str, at: Option<&str>) -> Result<Vec<String>, Rejected> {
        self.0.api().lost(gid, at).await
    }

    /// What was decided for the branch of a participant. If only another node can tell, it is
    /// pending. After an error, ask again.
    pub async fn inquire(&self, branch: BranchId) -> Result<wire::Inquiry, Rejected> {
        self.0.recovery().inquire(branch).await
    }

    /// Checks one resource now.
    pub async fn check(&self, resource: &str) -> Result<Vec<wire::Finding>, Rejected> {
        self.0.recovery().check_resource(resource).await
    }

    /// Compares one page of the transactions that ended at a resource with the resource's data,
    /// from the newest back. Transactions that differ become mixed, unless it is a dry run; also
    /// those that were found before an error.
    pub async fn reconcile(
        &self,
        resource: &str,
        wanted: &wire::Reconcile,
    ) -> Result<wire::Reconciled, Rejected> {
        self.0.recovery().reconcile(resource, wanted).await
    }
}
