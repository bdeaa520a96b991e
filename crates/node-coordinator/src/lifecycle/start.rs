//! Builds the parts of a coordinator from its settings, and starts them. The order matters: the log
//! is loaded first, the resources are claimed before any effect leaves, so that two nodes never act
//! at once, and the node is ready only after the first search for orphans. `Coordinator::open` and
//! `Coordinator::start` call this.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use handfast_core::{
    id::{Cluster, check_name},
    share::Blocks,
};
use handfast_log::{Documents, LogError, NodeLog, Sqlite};
use handfast_node_base::{
    config::{Config, LEASE_MS, WORKERS},
    platform::{
        cluster::ownership::Ownership, context::Context, partition_host,
        refusal_after_restore::Hold, tasks::Tasks,
    },
};
use handfast_node_features::{
    events::{EVENTS, Events},
    locks::Locks,
};
use handfast_participants::{Claimant, Participant, Settings, Start};
use handfast_storage::{LogName, Restored};
use parking_lot::Mutex;

use super::{Lifecycle, adding::ResourceAdditions, claims, roles, start_error::StartError};
use crate::{
    api::Api,
    execution::{self, Protocols, dispatch, ordered},
    isolation::gates,
    leases::Leases,
    model::call_rules::CallRules,
    recovery::{Recovery, orphans},
    resources::{NewResource, ResourceOptions, Resources},
    role::Role,
    runs::{LoadedTransactionLog, Runs, needs_no_sync, sleep},
    telemetry::{Spans, Telemetry},
};

/// For a service whose participant the caller made: how many calls run at once, and how long each
/// may take. The same as the defaults of a configured one.
const GIVEN_CALLS: (usize, Duration) = (32, Duration::from_secs(10));
/// The default of `waiting_max`, for settings that do not have it.
const WAITING_MAX: usize = 2_000_000;

/// What a coordinator needs besides its [`Context`].
pub struct CoordinatorSettings<'a> {
    /// The resources, and the limits.
    pub config: &'a Config,
    /// The locks that transactions take.
    pub locks: Locks,
    /// The event store, which takes part in transactions.
    pub events: Events,
    /// More resources by their names, beside the configured ones.
    pub participants: Vec<(String, Arc<dyn Participant>)>,
}

/// Makes the resources' settings for a cluster and the node's start.
pub type MakeResources = Box<dyn FnOnce(&Cluster, Start) -> Vec<Settings> + Send>;

/// What a coordinator needs to start without a storage.
pub struct NodeSettings {
    /// The log of transactions.
    pub log: Sqlite,
    /// The locks that transactions take.
    pub locks: Locks,
    /// The event store, which takes part in transactions.
    pub events: Events,
    /// Makes the resources' settings, once the cluster's name is known.
    pub resources: MakeResources,
    /// The resources that are acceptors of Paxos commit; if empty, the first two that can be.
    pub paxos_acceptors: Vec<String>,
    /// How often resources are searched for orphaned branches.
    pub recovery_interval: Duration,
    /// Most transactions that may be open at once.
    pub open_max: usize,
    /// How long finished transactions are kept.
    pub retention: Duration,
    /// Called once if the log fails. The process must then stop, since the content of the log is
    /// not known any more.
    pub on_broken: Box<dyn FnOnce(LogError) + Send>,
}

type OptionsByResource = BTreeMap<String, ResourceOptions>;

/// All that a coordinator is made of, in whichever way it starts.
struct StartSettings {
    log: Box<dyn NodeLog>,
    hold: Option<Hold>,
    documents_for_leases: Option<Arc<dyn Documents>>,
    /// `None` at a share, which uses the locks and the event store of the owner.
    locks_and_events: Option<(Locks, Events)>,
    configured: Vec<Settings>,
    options: OptionsByResource,
    given: Vec<(String, Arc<dyn Participant>)>,
    paxos_acceptors: Vec<String>,
    recovery_interval: Duration,
    open_max: usize,
    waiting_max: usize,
    retention: Duration,
    tasks: Tasks,
    owns_tasks: bool,
    spans: Spans,
    ownership: Ownership,
    call_rules: CallRules,
    has_outboxes: bool,
}

impl Lifecycle {
    pub(crate) fn open(
        context: &Context,
        config: &Config,
        locks_and_events: Option<(Locks, Events)>,
        participants: Vec<(String, Arc<dyn Participant>)>,
        call_rules: CallRules,
    ) -> Result<Arc<Self>, StartError> {
        let log = context.storage.take_log(LogName::Transactions)?;
        let retention = Duration::from_millis(config.retention_ms);
        let hold = Hold::of(&*context.storage, LogName::Transactions, &*log, retention)?;
        // An operator who makes the file `accept-loss` has looked at the participants before.
        if Restored::of(&*context.storage)?.is_none() {
            hold.end();
        }
        let options =
            config.resources.iter().map(|one| (one.name.clone(), ResourceOptions::of(one)));
        Self::build(StartSettings {
            hold: Some(hold),
            documents_for_leases: roles::documents_for_leases(context),
            spans: Spans::open(config, context, &*log).map_err(StartError::Resource)?,
            options: options.collect(),
            configured: config.resources(log.cluster(), start_of(&*log)),
            log,
            locks_and_events,
            given: participants,
            paxos_acceptors: config.paxos_acceptors.clone(),
            recovery_interval: Duration::from_millis(config.recovery_interval_ms),
            open_max: config.open_max,
            waiting_max: config.waiting_max,
            retention,
            tasks: context.tasks.clone(),
            owns_tasks: false,
            ownership: context.ownership.clone(),
            call_rules,
            has_outboxes: config.resources.iter().any(|one| one.outbox),
        })
    }

    pub(crate) fn start(settings: NodeSettings) -> Result<Arc<Self>, StartError> {
        let log: Box<dyn NodeLog> = Box::new(settings.log);
        Self::build(StartSettings {
            configured: (settings.resources)(log.cluster(), start_of(&*log)),
            log,
            hold: None,
            documents_for_leases: None,
            spans: Spans::default(),
            options: OptionsByResource::new(),
            locks_and_events: Some((settings.locks, settings.events)),
            given: Vec::new(),
            paxos_acceptors: settings.paxos_acceptors,
            recovery_interval: settings.recovery_interval,
            open_max: settings.open_max,
            waiting_max: WAITING_MAX,
            retention: settings.retention,
            tasks: Tasks::new(settings.on_broken),
            owns_tasks: true,
            ownership: Ownership::default(),
            call_rules: CallRules::default(),
            has_outboxes: false,
        })
    }

    fn build(settings: StartSettings) -> Result<Arc<Self>, StartError> {
        let StartSettings { log, configured, tasks, ownership, .. } = settings;
        let protocols = Protocols::new(settings.paxos_acceptors, &configured, &tasks);
        let protocols = protocols.map_err(StartError::Resource)?;
        let adding = ResourceAdditions::new(start_of(&*log));
        let (locks, events) = settings.locks_and_events.unzip();
        let store = roles::event_store(&ownership, events, log.cluster());
        let new = open_resources(
            store,
            (configured, settings.options),
            settings.given,
            &adding.claimant,
        )?;
        let telemetry =
            Arc::new(Telemetry::new(settings.spans, partition_host::clock_of(&ownership)));
        let limits = (settings.open_max, settings.waiting_max);
        let of_runs = roles::runs_settings(&ownership, limits, settings.hold);
        let role = Arc::new(Role::new(ownership, tasks));
        let (runs, loaded) = Runs::open((&role, &telemetry), log, of_runs)?;
        if settings.has_outboxes {
            runs.wait_for_outboxes();
        }
        let resources = Arc::new(Resources::new(Arc::clone(&runs)));
        let leases = Leases::open(&resources, settings.documents_for_leases, settings.retention)?;
        let (isolation, execution) =
            roles::isolation_and_execution((&resources, &Arc::new(leases)), locks, protocols);
        execution.set_call_rules(settings.call_rules);
        let recovery =
            Arc::new(Recovery::new(&resources, &isolation, &execution, settings.recovery_interval));
        let api = Api::new(&resources, &isolation, &execution, &recovery, settings.retention);
        let lifecycle = Arc::new(Self {
            reads_replies: roles::reads_replies(role.ownership()),
            role,
            telemetry,
            runs,
            resources,
            isolation,
            execution,
            recovery,
            api: Arc::new(api),
            adding,
            moves: Mutex::default(),
            owns_tasks: settings.owns_tasks,
            has_recovered: AtomicBool::new(false),
        });
        lifecycle.add_to_tables(new);
        lifecycle.run(loaded, settings.retention)?;
        Ok(lifecycle)
    }

    /// Starts the partition's thread, and the tasks.
    fn run(
        self: &Arc<Self>,
        loaded: LoadedTransactionLog,
        retention: Duration,
    ) -> Result<(), LogError> {
        let LoadedTransactionLog { mut recovered, loaded_gids, sleeping_gids, ordered_deliveries } =
            loaded;
        self.execution.restore_order(ordered_deliveries);
        let partition = &mut recovered.partition;
        let tasks = self.role.tasks();
        let decided_at = ordered::entered_in(partition, Blocks::ALL)?;
        for (gid, ..) in partition.machines() {
            self.isolation.database_locks().restore(partition, gid, None);
        }
        roles::release_ended(self, partition, loaded_gids.iter().chain(&sleeping_gids.gids));
        partition.allow_deferred_requests();
        if !self.role.ownership().has_epochs() {
            partition.take_early(needs_no_sync);
        }
        roles::connect(self, partition);
        gates::watch(&self.isolation, partition);
        self.isolation.watch_locks(partition);
        self.isolation.watch_queued_runs(partition);
        execution::backlog::watch(&self.execution, partition);
        self.execution.watch_reply_timeouts(partition);
        let execution = Arc::clone(&self.execution);
        let runs = Arc::clone(&self.runs);
        let on_effects = dispatch::dispatcher(Arc::clone(&execution), decided_at);
        let on_refused = move |refused| execution::refuse(&execution, refused);
        recovered.start(self.runs.callers(), on_effects, on_refused);
        let on_pruned = move |old| runs.loss().note_pruned_up_to(old);
        partition_host::keep_pruned(tasks, self.runs.driver().clone(), retention, on_pruned);
        tasks.spawn(Arc::clone(self).recover());
        tasks.spawn(sleep::load(Arc::clone(&self.runs), sleeping_gids));
        Ok(())
    }

    /// Claims the resources and lets effects leave. Then searches all resources, now and regularly.
    async fn recover(self: Arc<Self>) {
        // No resource is added before this node may act, so this list is complete.
        let resources = Vec::from_iter(self.resources.values().cloned());
        claims::settle(&self, &resources).await;
        self.execution.allow_effects();
        roles::follow_others(&self);
        self.isolation.leases().start();
        self.role.tasks().spawn(Arc::clone(&self.isolation).watch_leases());
        orphans::begin_searches(&self.recovery, &resources).await;
        self.has_recovered.store(true, Ordering::Release);
    }
}

/// This start of the node, as the resources record it.
fn start_of(log: &dyn NodeLog) -> Start {
    let after_loss = log.accepted_loss().map_or(0, |accepted| accepted.epoch);
    Start { number: log.epoch(), log: log.id(), after_loss }
}

/// Opens the configured resources, and adds the node's own and the caller's participants.
fn open_resources(
    store: Option<NewResource>,
    (configured, mut options): (Vec<Settings>, OptionsByResource),
    given: Vec<(String, Arc<dyn Participant>)>,
    claimant: &Claimant,
) -> Result<Vec<NewResource>, StartError> {
    let mut all = Vec::from_iter(store);
    for one in configured {
        if all.iter().any(|other| other.name == one.name) {
            tracing::warn!(
                "the configured resource `{EVENTS}` hides the event store of this node: no \
                 transaction can append to it"
            );
        }
        let options = options.remove(&one.name).unwrap_or_default();
        all.push(NewResource::open(one, options, claimant).map_err(StartError::Resource)?);
    }
    for (name, participant) in given {
        let refuse = |why: &str| {
            StartError::Resource(format!("a participant cannot be called {name:?}: {why}"))
        };
        check_name(&name).map_err(|why| refuse(&why.to_string()))?;
        if all.iter().any(|other| other.name == name) {
            return Err(refuse("another resource has this name"));
        }
        all.push(NewResource::of(name, participant, GIVEN_CALLS));
    }
    if all.iter().all(|other| other.name != WORKERS) {
        all.push(NewResource::of_workers(WORKERS.into(), Duration::from_millis(LEASE_MS)));
    }
    if all.iter().all(|other| other.name != handfast_saga::SAGAS) {
        all.push(NewResource::of_starts());
    }
    Ok(all)
}
