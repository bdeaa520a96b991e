//! A node: its features, and how they are opened.

mod disk;
mod test_clock;

use std::{sync::Arc, time::Duration};

use handfast_log::LogError;
use handfast_node_base::{
    config::Config,
    platform::{cluster::node_calls::Transport, context::Context, scope::Scope},
    problem::Problem,
};
use handfast_node_coordinator::{Coordinator, CoordinatorSettings, StartError, Transactions};
use handfast_node_features::{
    events::{Events, groups::Groups, projections::Projections},
    keys::Keys,
    locks::Locks,
};
use handfast_participants::Participant;
use handfast_storage::{Collection, Restored, Storage};
use handfast_wire::{BulkDone, Erase, Searched};
use prometheus_client::registry::Registry;

use crate::{
    choreography::{flows::Flows, outboxes::Outboxes, subscriptions::Subscriptions},
    lifecycle::{Opened, Running},
    operations::{audit::Audit, loss_report::Losses, overview::Overview, search::Search},
    sagas::{Definitions, Sagas},
};

/// Participants that the caller has made, each with its name as a resource.
pub type Participants = Vec<(String, Arc<dyn Participant>)>;

/// A running node. Cheap to clone.
///
/// It ends when it is [closed](Node::close), when a log fails or a task panics, or when its last
/// clone is dropped. Its handles refuse all requests from then on.
#[derive(Clone)]
pub struct Node(Arc<Running<Features>>);

struct Features {
    context: Context,
    coordinator: Coordinator,
    transactions: Transactions,
    sagas: Definitions,
    locks: Locks,
    keys: Keys,
    events: Events,
    groups: Groups,
    projections: Projections,
    losses: Losses,
    overview: Overview,
    subscriptions: Subscriptions,
    outboxes: Outboxes,
    flows: Flows,
    audit: Audit,
    has_test_clock: bool,
}

impl Node {
    /// Opens a node over a storage, and continues what is unfinished in it. The node closes the
    /// storage when it ends.
    ///
    /// # Errors
    /// The node did not start, and nothing has happened. The storage is closed.
    pub async fn open(config: &Config, storage: Arc<dyn Storage>) -> Result<Self, StartError> {
        Self::open_with(config, storage, Vec::new()).await
    }

    /// As [`Node::open`], with more resources than the configured ones.
    ///
    /// # Errors
    /// As for [`Node::open`].
    pub async fn open_with(
        config: &Config,
        storage: Arc<dyn Storage>,
        participants: Participants,
    ) -> Result<Self, StartError> {
        let open = |opened: &mut _, config: &_| Features::open(opened, config, participants);
        Ok(Self(Running::open(config, storage, None, open).await?))
    }

    /// As [`Node::open`], for the owner of a storage that is spread. It holds no transaction and no
    /// key, and reaches those who do through `transport`.
    ///
    /// # Errors
    /// As for [`Node::open`].
    pub async fn open_spread(
        config: &Config,
        storage: Arc<dyn Storage>,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, StartError> {
        let open = |opened: &mut _, config: &_| Features::open(opened, config, Vec::new());
        Ok(Self(Running::open(config, storage, Some(transport), open).await?))
    }

    /// As [`Node::open_with`], for callers that cannot wait asynchronously. Blocks, and must run
    /// inside tokio. `on_failure` gets the error that ends the node. Dropping this node does not
    /// close it.
    ///
    /// # Errors
    /// The node did not start, and nothing has happened. The storage is closed in the background.
    pub fn start(
        config: &Config,
        storage: Arc<dyn Storage>,
        participants: Participants,
        on_failure: impl FnOnce(LogError) + Send + 'static,
    ) -> Result<Self, StartError> {
        let open = |opened: &mut _, config: &_| Features::open(opened, config, participants);
        Ok(Self(Running::start(config, storage, Box::new(on_failure), open)?))
    }

    /// Refuses new requests, waits up to `grace` for the callers that wait, ends all tasks and
    /// threads, gives up the claims, and closes the storage. What is unfinished continues at the
    /// next opening. May be repeated; the node goes on closing if this future is dropped.
    pub async fn close(&self, grace: Duration) {
        self.0.close(grace).await;
    }

    /// Closes the node so that another one can go on without a failed request. New work is refused
    /// with `stopping`. For up to `grace`, transactions that a restart would abort may finish, and
    /// decided ones are applied. Callers who then still wait for a lock, a key or events get
    /// `stopping`; those of a transaction get its gid and the outcome `unknown`. May be repeated;
    /// the node goes on closing if this future is dropped.
    pub async fn hand_over(&self, grace: Duration) {
        self.0.features.context.ownership.hand_over();
        self.close(grace).await;
    }

    /// Waits until a log has failed or a task has panicked. The node then closes by itself. The
    /// outcome of unanswered requests is known only after the next opening.
    pub async fn failed(&self) -> Arc<LogError> {
        self.0.failed().await
    }

    /// Whether the node has recovered and accepts transactions.
    pub fn is_ready(&self) -> bool {
        self.coordinator().is_ready()
    }

    /// Why this node must neither act nor answer: another node of its cluster may be at work.
    /// `None` if it may. Right after the start, waits until that is known.
    pub async fn why_inactive(&self) -> Option<String> {
        self.0.features.context.ownership.why_inactive().await
    }

    /// The metrics, as Prometheus text.
    pub async fn metrics(&self) -> String {
        let Features { coordinator, locks, keys, events, groups, projections, .. } =
            &self.0.features;
        let mut registry = Registry::with_prefix("handfast");
        coordinator.register_all(&mut registry);
        self.overview().register(&mut registry).await;
        locks.register(&mut registry);
        keys.register(&mut registry);
        self.0.features.subscriptions.register(&mut registry);
        self.0.features.flows.register(&mut registry);
        disk::register(&**self.storage(), &mut registry).await;
        // What needs the store is left out while it is down.
        let ownership = coordinator.ownership();
        ownership.unless_down(events.register(&mut registry)).await;
        groups.register(&mut registry).await;
        ownership.unless_down(projections.register(&mut registry)).await;
        coordinator.metrics(&registry).await
    }

    /// Everything that the node stores.
    pub fn storage(&self) -> &Arc<dyn Storage> {
        &self.0.features.context.storage
    }

    /// The part that runs transactions, for requests that are checked already.
    pub fn coordinator(&self) -> &Coordinator {
        &self.0.features.coordinator
    }

    /// Transactions and their resources.
    pub fn transactions(&self) -> &Transactions {
        &self.0.features.transactions
    }

    /// Stored sagas.
    pub fn sagas(&self) -> &Definitions {
        &self.0.features.sagas
    }

    /// Flows, and their runs.
    pub fn flows(&self) -> &Flows {
        &self.0.features.flows
    }

    /// Locks.
    pub fn locks(&self) -> &Locks {
        &self.0.features.locks
    }

    /// Idempotency keys.
    pub fn keys(&self) -> &Keys {
        &self.0.features.keys
    }

    /// The event store, with schemas, subjects and snapshots.
    pub fn events(&self) -> &Events {
        &self.0.features.events
    }

    /// Consumer groups.
    pub fn groups(&self) -> &Groups {
        &self.0.features.groups
    }

    /// The reports of projections.
    pub fn projections(&self) -> &Projections {
        &self.0.features.projections
    }

    /// What the node cannot know after a restore or another loss.
    pub fn losses(&self) -> &Losses {
        &self.0.features.losses
    }

    /// The commands that operators have given.
    pub fn audit(&self) -> &Audit {
        &self.0.features.audit
    }

    /// Checks the outbox table of a resource; `None` if it has none.
    pub async fn check_outbox(&self, resource: &str) -> Option<handfast_wire::Finding> {
        self.0.features.outboxes.check(resource).await
    }

    /// Erases finished transactions in scope, and the copies of their outbox rows. `by` is the
    /// operator.
    ///
    /// # Errors
    /// Some data may be left. The request can be repeated.
    pub async fn erase(&self, wanted: Erase, scope: &Scope, by: &str) -> Result<BulkDone, Problem> {
        let transactions = self.transactions().within(scope);
        let plan = transactions.plan_erasure(wanted).await?;
        self.0.features.outboxes.erase_copies(&plan.gids()).await?;
        transactions.erase(plan, by).await
    }

    /// Whether everything is well.
    pub fn overview(&self) -> &Overview {
        &self.0.features.overview
    }
}

impl Features {
    fn open(
        opened: &mut Opened,
        config: &Config,
        participants: Participants,
    ) -> Result<Self, StartError> {
        let (context, ms) = (&opened.context, Duration::from_millis);
        let sagas = Arc::new(Sagas::load(context.storage.documents(Collection::Sagas))?);
        let restored = Restored::of(&*context.storage)?;
        let locks = Locks::open(context, ms(config.retention_ms)).map_err(StartError::Locks)?;
        opened.locks = Some(locks.clone());
        let keys = Keys::open(context, ms(config.keys_retention_ms)).map_err(StartError::Keys)?;
        opened.keys = Some(keys.clone());
        let events = Events::open(context).map_err(StartError::Events)?;
        opened.events = Some(events.clone());
        let groups = Groups::open(context, events.clone()).map_err(StartError::Groups)?;
        opened.groups = Some(groups.clone());
        let projections = Projections::open(context, events.clone());
        let settings = CoordinatorSettings {
            config,
            locks: locks.clone(),
            events: events.clone(),
            participants,
        };
        let coordinator = Coordinator::open_throttled(context, settings, sagas.call_rules())?;
        opened.coordinator = Some(coordinator.clone());
        coordinator.erase_deleted_events(&events);
        let transactions = Transactions::new(config, coordinator.clone());
        transactions.consume_replies();
        let sagas = Definitions::new(sagas, transactions.clone());
        sagas.serve_starts();
        let used = (&transactions, &sagas, &events, &groups);
        let flows = Flows::open(context, config, used).map_err(StartError::flows)?;
        opened.flows = Some(flows.clone());
        let held = (locks.clone(), keys.clone(), groups.clone(), flows.clone());
        let outboxes = Outboxes::open(context, config, &coordinator, &sagas);
        opened.outboxes = Some(outboxes.clone());
        let losses = Losses::open(context, coordinator.clone(), held, outboxes.clone(), restored);
        let watched = (keys.clone(), groups.clone(), projections.clone(), losses.clone());
        let started = (flows.clone(), outboxes.clone());
        let overview = Overview::open(context, transactions.clone(), watched, started);
        let subscriptions = Subscriptions::open(context, config, used);
        opened.subscriptions = Some(subscriptions.clone());
        // Only now is it known which events the subscriptions need.
        events.begin_maintenance(&groups);
        sagas.complete_restarts_in_background();
        test_clock::warn_of(config);
        Ok(Self {
            context: context.clone(),
            coordinator,
            transactions,
            sagas,
            locks,
            keys,
            events,
            groups,
            projections,
            losses,
            overview,
            subscriptions,
            outboxes,
            flows,
            audit: Audit::new(context),
            has_test_clock: config.test_clock,
        })
    }
}

impl Node {
    /// Finds what has this id or name, and what has a name that begins with it. A place that cannot
    /// be searched is named in the result.
    ///
    /// # Errors
    /// The text is empty or too long, or the node must not act.
    pub async fn search(&self, text: &str) -> Result<Searched, Problem> {
        self.search_within(text, &Scope::ALL).await
    }

    /// As [`Node::search`], and finds nothing outside the scope.
    ///
    /// # Errors
    /// The text is empty or too long, or the node must not act.
    pub async fn search_within(&self, text: &str, scope: &Scope) -> Result<Searched, Problem> {
        self.search_for(text, SearchRights { scope, sees_labels: false }).await
    }

    /// As [`Node::search`], for a caller with these rights.
    ///
    /// # Errors
    /// The text is empty or too long, or the node must not act.
    pub async fn search_for(
        &self,
        text: &str,
        rights: SearchRights<'_>,
    ) -> Result<Searched, Problem> {
        let search = Search {
            transactions: self.transactions(),
            locks: self.locks(),
            keys: self.keys(),
            events: self.events(),
            groups: self.groups(),
            sagas: self.sagas(),
            scope: rights.scope,
            finds_labels: rights.sees_labels,
        };
        search.all(text).await
    }
}

/// What a search may find.
#[derive(Clone, Copy)]
pub struct SearchRights<'a> {
    /// The names that the caller may see.
    pub scope: &'a Scope,
    /// Whether the caller may find transactions by their labels, which are often personal data.
    pub sees_labels: bool,
}
