//! [`Transactions`], the public handle through which embedding programs run, inspect
//! and command transactions. It takes and returns the types of the HTTP API, whereas
//! [`Coordinator`] takes requests that are already checked. Most methods only forward to
//! [`ScopedApi`], with a scope that allows everything.

use std::sync::Arc;

use handfast_node_base::{
    config::{Config, WORKERS},
    platform::{
        context::{Permit, Unlimited},
        scope::Scope,
        shard_messages::{Incoming, parse_branch},
        tasks::Tasks,
    },
    problem::Problem,
};
use handfast_runtime::stop_point;
use handfast_wire as wire;

use super::{
    Coordinator,
    api::{AddedSession, OperatorCommand, ScopedApi, bulk::BulkCommand},
    lifecycle::ResourceChange,
    model::{
        Rejected, VersionedTable, bad_query,
        checks::{Rules, Trace, speaks},
    },
};

/// Runs and shows transactions, and gives them commands. Cheap to clone.
///
/// A [`wire::Transaction`] that is returned says in its `outcome` what is known. An abort is an
/// outcome, and no error. If it has the state `preparing` and no branches, the node has stopped or
/// lost its store, and the request may not have taken effect: send it again. After an error nothing
/// has happened, unless the method says otherwise.
#[derive(Clone)]
pub struct Transactions {
    coordinator: Coordinator,
    rules: Arc<VersionedTable<Rules>>,
}

impl Transactions {
    /// The transactions of a coordinator that was opened with `config`.
    pub fn new(config: &Config, coordinator: Coordinator) -> Self {
        let mut rules = Rules::new(config, coordinator.cluster());
        // The participants that the caller made are not in the configuration.
        for (name, resource) in coordinator.0.resources().iter() {
            if name == WORKERS && config.resources.iter().all(|it| it.name != WORKERS) {
                rules.resources.remove(name);
            }
            rules.resources.entry(name.clone()).or_insert_with(|| speaks(resource.can));
        }
        Self { coordinator, rules: Arc::new(VersionedTable::new(rules)) }
    }

    /// These transactions, for a token with this scope.
    pub fn within<'a>(&'a self, scope: &'a Scope) -> ScopedApi<'a> {
        ScopedApi::new(self.coordinator.0.api(), &self.rules, scope)
    }

    /// These transactions, with a scope that allows everything.
    pub fn unscoped(&self) -> ScopedApi<'_> {
        self.within(&Scope::ALL)
    }

    /// Runs a transaction. `trace` is the caller's trace context.
    pub async fn begin(
        &self,
        wanted: wire::BeginTransaction,
        trace: &Trace,
        permit: &dyn Permit,
    ) -> Result<wire::Transaction, Problem> {
        self.unscoped().begin(wanted, trace, permit).await
    }

    /// A page of transactions, the newest first.
    pub async fn list(&self, filter: wire::ListFilter) -> Result<wire::TransactionPage, Problem> {
        self.unscoped().list(filter).await
    }

    /// The current state of a transaction, with its timeline.
    pub async fn show(&self, gid: &str) -> Result<wire::Transaction, Problem> {
        self.unscoped().show(gid, false).await
    }

    /// As [`Transactions::show`], with the input and the calls as they are sent. These may be
    /// personal data, so they are for operators.
    pub async fn show_with_values(&self, gid: &str) -> Result<wire::Transaction, Problem> {
        self.unscoped().show(gid, true).await
    }

    /// Adds a branch to an open transaction. Returns whether it was added, and the state of the
    /// transaction.
    pub async fn add(
        &self,
        gid: &str,
        branch: wire::Branch,
    ) -> Result<(bool, wire::Transaction), Problem> {
        self.unscoped().add(gid, branch, None).await
    }

    /// Adds a branch that the application prepares in its own connection, and returns the
    /// statements for that. If it is added again, they are for the same branch.
    ///
    /// # Errors
    /// The application must not begin the branch. If its database did not answer, the branch may be
    /// added all the same: the transaction can then commit only if the request is repeated.
    pub async fn add_session(
        &self,
        gid: &str,
        wanted: wire::SessionBranch,
    ) -> Result<AddedSession, Problem> {
        self.unscoped().add_session(gid, wanted, &Unlimited).await
    }

    /// To be called before a session is added to a transaction, or it is told to commit. If that
    /// may wait for a lock, the request gives its place to others: the holder needs one to end. The
    /// requests of a holder keep theirs, so that those who wait for it cannot keep it out.
    pub async fn make_room(&self, gid: &str, permit: &dyn Permit) -> Result<(), Problem> {
        self.unscoped().make_room(gid, permit).await
    }

    /// Commits a transaction that is held or open. `by` is kept for the audit trail.
    pub async fn commit(
        &self,
        gid: &str,
        wanted: wire::CommitTransaction,
        by: &str,
    ) -> Result<wire::Transaction, Problem> {
        self.unscoped().commit(gid, wanted, by).await
    }

    /// Gives a transaction a command, and returns its state after that. `by` is kept for the audit
    /// trail.
    pub async fn command(
        &self,
        gid: &str,
        command: OperatorCommand,
        by: &str,
    ) -> Result<wire::Transaction, Problem> {
        self.unscoped().command(gid, command, by).await
    }

    /// What [`Transactions::command`] would do, or why it would be refused. Changes nothing.
    pub async fn dry_run(
        &self,
        gid: &str,
        command: OperatorCommand,
        by: &str,
    ) -> Result<wire::DryRun, Problem> {
        self.unscoped().dry_run(gid, command, by).await
    }

    /// Gives a command to one page of transactions. The answer says which of them accepted it.
    pub async fn bulk(&self, command: BulkCommand, by: &str) -> Result<wire::BulkDone, Problem> {
        self.unscoped().bulk(command, by).await
    }

    /// Sends a signal to the wait that has its name. After `not_written` it may count: send it
    /// again.
    pub async fn signal(
        &self,
        gid: &str,
        signal: wire::SendSignal,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.unscoped().signal(gid, signal, by).await
    }

    /// Reports how a call ended that a service has accepted. The step is given by its name or id.
    /// After `not_written` it may count: send it again.
    pub async fn reply(
        &self,
        gid: &str,
        reply: wire::SendReply,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.unscoped().reply(gid, reply, by).await
    }

    /// Cancels a delayed delivery of which no call can have arrived. After `not_written` it may be
    /// cancelled: send it again.
    pub async fn cancel(
        &self,
        gid: &str,
        cancel: wire::CancelDelivery,
        by: &str,
    ) -> Result<wire::Receipt, Problem> {
        self.unscoped().cancel(gid, cancel, by).await
    }

    /// Takes a consistent cut, and keeps it until it is released or expires.
    pub async fn take_cut(&self, wanted: wire::TakeCut) -> Result<wire::Cut, Problem> {
        self.unscoped().take_cut(wanted).await
    }

    /// Releases a cut, if it is still kept.
    pub async fn release_cut(&self, id: &str) -> Result<(), Problem> {
        self.unscoped().release_cut(id).await
    }

    /// All resources. They are shown also while the node must not act.
    pub async fn resources(&self) -> Vec<wire::Resource> {
        self.unscoped().resources().await
    }

    /// Checks a resource for problems that prevent it from taking part, or that could harm it.
    pub async fn check_resource(&self, name: &str) -> Result<Vec<wire::Finding>, Problem> {
        self.unscoped().check_resource(name).await
    }

    /// Opens the resources of `config` that the node lacks, without connecting. Of the others only
    /// the headers count. One change must be applied or dropped before the next is made. An error
    /// has no secrets.
    pub fn change_resources(&self, config: &Config) -> Result<ResourceChange, String> {
        self.coordinator.0.change_resources(&self.rules, config)
    }

    /// As [`Coordinator::reconcile`].
    pub async fn reconcile(
        &self,
        name: &str,
        wanted: &wire::Reconcile,
    ) -> Result<wire::Reconciled, Problem> {
        self.check_active().await?;
        self.coordinator.reconcile(name, wanted).await.map_err(bad_query)
    }

    /// What was decided for the branch of a participant. After an error, that is not known now.
    pub async fn inquire(&self, branch: &str) -> Result<wire::Inquiry, Problem> {
        self.coordinator.ownership().check_for_open_work().await?;
        self.coordinator.0.recovery().inquire_anywhere(parse_branch(branch)?).await
    }

    /// Takes messages of shards about transactions that they can finish without this node. Returns
    /// how many it took; the others are lost, which the protocols allow.
    pub async fn receive(&self, messages: &Incoming) -> Result<usize, Problem> {
        self.coordinator.ownership().check_for_open_work().await?;
        messages.check()?;
        stop_point::reach("messages_taken");
        Ok(self.coordinator.0.execution().receive(messages).await.map_err(Rejected::from)?)
    }

    /// Starts the consumers of replies, which end with the node's tasks.
    pub fn consume_replies(&self) {
        let parts = &self.coordinator.0;
        parts.consume_replies(&self.rules, parts.resources().keys());
    }

    /// The handle that takes requests which are already checked.
    pub fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    /// The limits and resources against which requests are checked.
    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// The background tasks for which the node waits when it closes.
    pub fn tasks(&self) -> &Tasks {
        self.coordinator.0.role().tasks()
    }

    /// Whether the node has begun to close.
    pub fn is_stopping(&self) -> bool {
        self.coordinator.0.role().is_stopping()
    }

    /// Fails while this node must not act.
    pub async fn check_active(&self) -> Result<(), Problem> {
        self.coordinator.ownership().check().await
    }
}
