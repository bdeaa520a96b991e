//! The life cycle of a node: open, fail, close.

mod disk;
mod test_clock;

use std::{sync::Arc, time::Duration};

use handfast_log::LogError;
use handfast_participants::Participant;
use handfast_storage::{Collection, Restored, Storage};
use prometheus_client::registry::Registry;
use tokio::{sync::watch, task::spawn_blocking};

use crate::{
    audit::Audit,
    config::Config,
    context::Context,
    coordinator::{Coordinator, CoordinatorSettings, StartError, Transactions},
    events::{Events, groups::Groups, projections::Projections},
    flows::Flows,
    keys::Keys,
    locks::Locks,
    loss::Losses,
    overview::Overview,
    ownership::Ownership,
    sagas::{Definitions, Sagas},
    subscriptions::Subscriptions,
    tasks::Tasks,
};

/// Participants that the caller has made, each with its name as a resource.
pub type Participants = Vec<(String, Arc<dyn Participant>)>;

/// A running node. Cheap to clone.
///
/// It ends when it is [closed](Node::close), when a log fails or a task panics, or when its last
/// clone is dropped. Its handles refuse all requests from then on.
#[derive(Clone)]
pub struct Node(Arc<Shared>);

struct Shared {
    features: Features,
    life: watch::Sender<Life>,
    closes_on_drop: bool,
}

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
    flows: Flows,
    audit: Audit,
    has_test_clock: bool,
}

#[derive(Default)]
struct Life {
    /// Set when the node must end: how long waiting callers may take.
    grace: Option<Duration>,
    failure: Option<Arc<LogError>>,
    is_closed: bool,
}

/// All that must be stopped, as far as it was opened.
struct Opened {
    context: Context,
    coordinator: Option<Coordinator>,
    locks: Option<Locks>,
    keys: Option<Keys>,
    events: Option<Events>,
    groups: Option<Groups>,
    subscriptions: Option<Subscriptions>,
    flows: Option<Flows>,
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
        let (config, life) = (config.clone(), watch::Sender::default());
        let for_open = life.clone();
        let open = move || Self::new(&config, storage, participants, for_open, None);
        let opened = spawn_blocking(open).await.unwrap_or_else(|error| {
            Err(LogError::Panicked { place: "the start", message: error.to_string() }.into())
        });
        if opened.is_err() {
            closed(&life).await;
        }
        opened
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
        let on_failure = Some(Box::new(on_failure) as _);
        Self::new(config, storage, participants, watch::Sender::default(), on_failure)
    }

    fn new(
        config: &Config,
        storage: Arc<dyn Storage>,
        participants: Participants,
        life: watch::Sender<Life>,
        on_failure: Option<Box<dyn FnOnce(LogError) + Send>>,
    ) -> Result<Self, StartError> {
        let closes_on_drop = on_failure.is_none();
        let grace = Duration::from_millis(config.stop_grace_ms);
        let (for_failure, location) = (life.clone(), storage.location());
        let ownership = Ownership::of(&storage);
        let for_deposed = ownership.clone();
        let tasks = Tasks::new(move |error| {
            let error = for_deposed.cause_of(error);
            // Callers may finish only if the other parts can still be trusted.
            let is_lost = matches!(error, LogError::Deposed { .. } | LogError::Panicked { .. });
            let error = match on_failure {
                Some(on_failure) => {
                    let cause = error.to_string();
                    on_failure(error);
                    LogError::Unavailable { location, cause }
                }
                None => error,
            };
            for_failure.send_modify(|life| {
                life.failure = Some(Arc::new(error));
                life.grace.get_or_insert(if is_lost { Duration::ZERO } else { grace });
            });
        });
        if ownership.has_epochs() {
            tasks.spawn(ownership.clone().watch(tasks.clone()));
        }
        let context = Context { storage, tasks, ownership };
        let mut ending = Ending { opened: Some(Opened::new(context)), life: life.clone() };
        let opened = ending.opened.as_mut().expect("it was just set");
        let features = opened.open(config, participants)?;
        ending.watch();
        Ok(Self(Arc::new(Shared { features, life, closes_on_drop })))
    }

    /// Refuses new requests, waits up to `grace` for the callers that wait, ends all tasks and
    /// threads, gives up the claims, and closes the storage. What is unfinished continues at the
    /// next opening. May be repeated; the node goes on closing if this future is dropped.
    pub async fn close(&self, grace: Duration) {
        end(&self.0.life, grace);
        closed(&self.0.life).await;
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
        let mut life = self.0.life.subscribe();
        let failed = life.wait_for(|life| life.failure.is_some()).await;
        failed.ok().and_then(|life| life.failure.clone()).expect("this node has the sender")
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
        coordinator.register(&mut registry);
        coordinator.register_cuts(&mut registry);
        coordinator.register_spans(&mut registry);
        self.overview().last_reload().register(&mut registry);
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

    /// Whether everything is well.
    pub fn overview(&self) -> &Overview {
        &self.0.features.overview
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if self.closes_on_drop {
            end(&self.life, Duration::ZERO);
        }
    }
}

fn end(life: &watch::Sender<Life>, grace: Duration) {
    life.send_modify(|life| life.grace = life.grace.or(Some(grace)));
}

async fn closed(life: &watch::Sender<Life>) {
    // The error cannot happen while there is a sender.
    let _ = life.subscribe().wait_for(|life| life.is_closed).await;
}

/// Closes what was opened when the node must end, or at once if the opening fails or panics.
struct Ending {
    opened: Option<Opened>,
    life: watch::Sender<Life>,
}

impl Ending {
    fn watch(&mut self) {
        let (Some(opened), life) = (self.opened.take(), self.life.clone()) else { return };
        // Not one of the node's tasks, because it joins them.
        tokio::spawn(async move {
            let mut told = life.subscribe();
            let grace = told.wait_for(|life| life.grace.is_some()).await.map(|life| life.grace);
            let grace = grace.ok().flatten().unwrap_or_default();
            let ownership = opened.context.ownership.clone();
            tokio::select! {
                () = opened.close(grace) => {}
                () = ownership.give_up_after(grace) => {}
            }
            drop(ownership);
            life.send_modify(|life| life.is_closed = true);
        });
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        if self.opened.is_some() {
            end(&self.life, Duration::ZERO);
            self.watch();
        }
    }
}

impl Opened {
    fn new(context: Context) -> Self {
        let (coordinator, locks, keys, events, groups, subscriptions, flows) = Default::default();
        Self { context, coordinator, locks, keys, events, groups, subscriptions, flows }
    }

    fn open(
        &mut self,
        config: &Config,
        participants: Participants,
    ) -> Result<Features, StartError> {
        let (context, ms) = (&self.context, Duration::from_millis);
        let sagas = Arc::new(Sagas::load(context.storage.documents(Collection::Sagas))?);
        let restored = Restored::of(&*context.storage)?;
        let locks = Locks::open(context, ms(config.retention_ms)).map_err(StartError::Locks)?;
        self.locks = Some(locks.clone());
        let keys = Keys::open(context, ms(config.keys_retention_ms)).map_err(StartError::Keys)?;
        self.keys = Some(keys.clone());
        let events = Events::open(context).map_err(StartError::Events)?;
        self.events = Some(events.clone());
        let groups = Groups::open(context, events.clone()).map_err(StartError::Groups)?;
        self.groups = Some(groups.clone());
        let projections = Projections::open(context, events.clone());
        let settings = CoordinatorSettings {
            config,
            locks: locks.clone(),
            events: events.clone(),
            participants,
        };
        let coordinator = Coordinator::open(context, settings)?;
        self.coordinator = Some(coordinator.clone());
        events.begin_maintenance();
        let transactions = Transactions::new(config, coordinator.clone());
        transactions.consume_replies();
        let sagas = Definitions::new(sagas, transactions.clone());
        let used = (&transactions, &sagas, &events, &groups);
        let flows = Flows::open(context, config, used).map_err(StartError::flows)?;
        self.flows = Some(flows.clone());
        let held = (locks.clone(), keys.clone(), groups.clone(), flows.clone());
        let losses = Losses::open(context, coordinator.clone(), held, restored);
        let watched = (keys.clone(), groups.clone(), projections.clone(), losses.clone());
        let overview = Overview::open(context, coordinator.clone(), watched, flows.clone());
        let subscriptions = Subscriptions::open(context, config, used);
        self.subscriptions = Some(subscriptions.clone());
        test_clock::warn_of(config);
        Ok(Features {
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
            flows,
            audit: Audit::new(context),
            has_test_clock: config.test_clock,
        })
    }

    async fn close(self, grace: Duration) {
        let Self { context, coordinator, locks, keys, events, groups, subscriptions, flows } = self;
        flows.iter().for_each(Flows::end_followers);
        subscriptions.iter().for_each(Subscriptions::stop);
        if let Some(events) = &events {
            // They never end by themselves.
            events.end_followers();
        }
        // First, because transactions release their locks when they end.
        if let Some(coordinator) = &coordinator {
            coordinator.stop(grace).await;
        }
        if let Some(flows) = flows {
            flows.stop().await;
        }
        if let Some(groups) = groups {
            groups.stop().await;
        }
        if let Some(locks) = locks {
            locks.stop().await;
        }
        if let Some(keys) = keys {
            keys.stop().await;
        }
        if let Some(events) = events {
            events.stop().await;
        }
        context.tasks.close().await;
        // Only now: no task may renew a claim, or call a resource without one.
        if let Some(coordinator) = &coordinator {
            coordinator.release_resources().await;
        }
        if let Ok(Err(error)) = spawn_blocking(move || context.storage.close()).await {
            tracing::warn!(%error, "the storage was not closed cleanly; nothing is lost");
        }
        if let Some(coordinator) = coordinator {
            coordinator.flush_spans().await;
        }
    }
}
