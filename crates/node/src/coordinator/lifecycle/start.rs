//! Starts a node.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::Duration,
};

use handfast_core::{
    id::{Cluster, check_name},
    share::Blocks,
    transaction::{Index, Transaction},
};
use handfast_log::{LogError, NodeLog, Position, Sqlite};
use handfast_participants::{Claimant, Participant, Settings, Start};
use handfast_runtime::Callers;
use handfast_storage::{Collection, LogName, OpenError, Part, Restored};

use super::{
    adding::{Adding, NewResource, ResourceTable},
    moves,
};
use crate::{
    config::Config,
    context::Context,
    coordinator::{
        Coordinator, Inner,
        execution::{dispatch, lanes, ordered, protocols::Protocols},
        inner::READS_MAX,
        isolation::{
            admission::Admission,
            cuts,
            deadlocks::Deadlocks,
            gates, locking,
            serial::{self, DatabaseLocks},
            sessions,
        },
        model::growing::Growing,
        recovery::{ended, health, lost, orphans, reconcile, strays},
        resources::event_store,
        runs::{
            callers::{self, RecordedRequests, ReturnedRows},
            loss::Loss,
            sleep::{self, OpenAtLoad},
            table::RunTable,
        },
        telemetry::{metrics::Metrics, spans::Spans, troubles::Troubles},
    },
    events::{EVENTS, Events},
    hold::Hold,
    host::{self, Recovered},
    locks::Locks,
    ownership::Ownership,
    tasks::Tasks,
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

/// Why a node did not start. Nothing has happened.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log could not be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The log of locks could not be opened. Transactions are not concerned.
    #[error(
        "{0}. These are the locks; the transactions are intact. See \"The log of locks is lost or \
         damaged\" in docs/how-to/recover.md"
    )]
    Locks(LogError),
    /// The log of idempotency keys could not be opened. Transactions are not concerned.
    #[error(
        "{0}. These are the idempotency keys; the transactions are intact. See \"The log of \
         idempotency keys is lost or damaged\" in docs/how-to/recover.md"
    )]
    Keys(LogError),
    /// The event store could not be opened. Transactions are not concerned.
    #[error(
        "{0}. This is the event store; the transactions are intact. See \"The event store is lost \
         or damaged\" in docs/how-to/recover.md"
    )]
    Events(LogError),
    /// The log of the consumer groups could not be opened. All else is not concerned.
    #[error("{0}. This log is that of consumer groups: see docs/consumer-groups.md")]
    Groups(LogError),
    /// The sagas could not be read.
    #[error("the sagas were not read: {0}")]
    Sagas(#[from] io::Error),
    /// A resource's settings are wrong.
    #[error("{0}")]
    Resource(String),
}

impl StartError {
    /// The definitions or the runs of flows could not be opened. They have no variant of their own,
    /// because programs match on all variants.
    pub(crate) fn flows(error: LogError) -> Self {
        use LogError::{Deposed, Unavailable, Unusable};
        Self::Log(match error {
            Deposed { .. } | Unavailable { .. } | Unusable { .. } => error,
            // Its own cure may be meant for the log of transactions.
            error => Unusable {
                location: "the storage of flows".into(),
                cause: error.to_string(),
                cure: "The transactions are intact. See \"Flows are lost or damaged\" in \
                       docs/how-to/recover.md."
                    .into(),
            },
        })
    }
}

impl From<OpenError> for StartError {
    fn from(OpenError { part, error }: OpenError) -> Self {
        match part {
            Part::Log(LogName::Transactions) | Part::Documents(Collection::State) => {
                Self::Log(error)
            }
            Part::Log(LogName::Locks) => Self::Locks(error),
            Part::Log(LogName::Keys) => Self::Keys(error),
            Part::Log(LogName::Groups) => Self::Groups(error),
            Part::Log(LogName::Flows) | Part::Documents(Collection::Flows) => Self::flows(error),
            Part::Store(_) | Part::Documents(Collection::Snapshots) => Self::Events(error),
            Part::Documents(Collection::Sagas) => Self::Sagas(io::Error::other(error)),
        }
    }
}

/// The configured resources that are brokers, each with its destination for replies.
type Brokers = BTreeMap<String, Option<String>>;

/// All that a coordinator is made of, in whichever way it starts.
struct Parts {
    log: Box<dyn NodeLog>,
    hold: Option<Hold>,
    /// `None` at a share, as are the events.
    locks: Option<Locks>,
    events: Option<Events>,
    configured: Vec<Settings>,
    brokers: Brokers,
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
}

impl Coordinator {
    /// Takes the log of transactions, loads the open ones, and starts recovery. Blocks, and must
    /// run inside tokio.
    ///
    /// # Errors
    /// It did not start; nothing has happened.
    pub fn open(context: &Context, settings: CoordinatorSettings) -> Result<Self, StartError> {
        let CoordinatorSettings { config, locks, events, participants } = settings;
        Self::open_with(context, config, Some((locks, events)), participants)
    }

    /// As [`Coordinator::open`], for a share. It begins without blocks.
    pub(crate) fn open_share(context: &Context, config: &Config) -> Result<Self, StartError> {
        Self::open_with(context, config, None, Vec::new())
    }

    fn open_with(
        context: &Context,
        config: &Config,
        of_owner: Option<(Locks, Events)>,
        participants: Vec<(String, Arc<dyn Participant>)>,
    ) -> Result<Self, StartError> {
        let (locks, events) = of_owner.unzip();
        let log = context.storage.take_log(LogName::Transactions)?;
        let retention = Duration::from_millis(config.retention_ms);
        let hold = Hold::of(&*context.storage, LogName::Transactions, &*log, retention)?;
        // An operator who makes the file `accept-loss` has looked at the participants before.
        if Restored::of(&*context.storage)?.is_none() {
            hold.end();
        }
        let brokers = config.resources.iter().filter(|resource| resource.is_broker());
        Self::from_parts(Parts {
            hold: Some(hold),
            spans: Spans::open(config, context, &*log)?,
            brokers: brokers.map(|one| (one.name.clone(), one.replies.clone())).collect(),
            configured: config.resources(log.cluster(), start_of(&*log)),
            log,
            locks,
            events,
            given: participants,
            paxos_acceptors: config.paxos_acceptors.clone(),
            recovery_interval: Duration::from_millis(config.recovery_interval_ms),
            open_max: config.open_max,
            waiting_max: config.waiting_max,
            retention,
            tasks: context.tasks.clone(),
            owns_tasks: false,
            ownership: context.ownership.clone(),
        })
    }

    /// As [`Coordinator::open`], on a log that the caller has opened. [`Coordinator::stop`] then
    /// also ends its tasks and gives up its claims.
    ///
    /// # Errors
    /// It did not start; nothing has happened.
    pub fn start(settings: NodeSettings) -> Result<Self, StartError> {
        let log: Box<dyn NodeLog> = Box::new(settings.log);
        Self::from_parts(Parts {
            configured: (settings.resources)(log.cluster(), start_of(&*log)),
            log,
            hold: None,
            spans: Spans::default(),
            brokers: Brokers::new(),
            locks: Some(settings.locks),
            events: Some(settings.events),
            given: Vec::new(),
            paxos_acceptors: settings.paxos_acceptors,
            recovery_interval: settings.recovery_interval,
            open_max: settings.open_max,
            waiting_max: WAITING_MAX,
            retention: settings.retention,
            tasks: Tasks::new(settings.on_broken),
            owns_tasks: true,
            ownership: Ownership::default(),
        })
    }

    fn from_parts(parts: Parts) -> Result<Self, StartError> {
        let Parts { log, locks, configured, tasks, ownership, .. } = parts;
        let (cluster, reader, metrics) = (log.cluster().clone(), log.reader(), Metrics::new());
        let loss = Loss::new(log.accepted_loss(), log.held()?, parts.hold);
        let runs = RunTable::new(log.epoch(), (parts.open_max, parts.waiting_max), &ownership);
        let protocols = Protocols::new(parts.paxos_acceptors, &configured, &tasks);
        let protocols = protocols.map_err(StartError::Resource)?;
        let adding = Adding::new(start_of(&*log), parts.recovery_interval);
        let (store, configured) = ((parts.events, cluster.clone()), (configured, parts.brokers));
        let (given, claimant) = (parts.given, &adding.claimant);
        let resources = open_resources(store, configured, given, claimant, &metrics, &ownership)?;
        // Where transactions are spread, none of them is open in this log.
        let released = locks.as_ref().filter(|_| ownership.members().is_none());
        let (mut recovered, found) = recover(log, (&runs, released, &loss), &tasks, &metrics)?;
        recovered.begin_without_blocks(&ownership)?;
        let decided_at = ordered::decided_at(&mut recovered.partition)?;
        let troubles = Troubles::watch(&mut recovered.partition, ownership.members());
        found.date(Blocks::ALL, &runs, &troubles);
        let inner = Arc::new(Inner {
            driver: recovered.driver(),
            cluster,
            callers: Callers::default(),
            recorded: RecordedRequests::default(),
            results: ReturnedRows::default(),
            reads: Arc::new(tokio::sync::Semaphore::new(READS_MAX)),
            runs,
            moves: moves::Moves::default(),
            lanes: lanes::Lanes::default(),
            scans: crate::scans::Scans::new(ownership.members().is_some()),
            admission: Admission::default(),
            deadlocks: Deadlocks::default(),
            cuts: cuts::Cuts::default(),
            watched: gates::UnappliedCommits::default(),
            serial: DatabaseLocks::new(&resources, &recovered.partition),
            sessions: sessions::SessionWatches::default(),
            resources: Growing::new(resources),
            adding,
            protocols,
            reader,
            servers: reconcile::Servers::new(),
            health: health::Health::default(),
            strangers: lost::OtherClusters::default(),
            strays: strays::Strays::default(),
            ended: ended::Ended::default(),
            troubles,
            locks,
            owners_locks: locking::OwnersLocks::default(),
            metrics,
            spans: parts.spans,
            loss,
            tasks,
            owns_tasks: parts.owns_tasks,
            ownership,
            effects_allowed: OnceLock::new(),
            stopping: AtomicBool::new(false),
            ready: AtomicBool::new(false),
        });
        run(&inner, recovered, decided_at, found.later, parts.retention);
        Ok(Self { inner })
    }
}

/// Starts the partition's thread, and the tasks. The runs of `later` sleep, and have no timers yet.
fn run(
    inner: &Arc<Inner>,
    mut recovered: Recovered<Transaction>,
    decided_at: HashMap<(Arc<str>, Index), Position>,
    later: Vec<Arc<str>>,
    retention: Duration,
) {
    recovered.partition.allow_deferred_requests();
    sleep::watch(inner, &mut recovered.partition);
    serial::connect(inner);
    lanes::watch(inner, &mut recovered.partition);
    gates::watch(inner, &mut recovered.partition);
    let (for_refused, for_pruned) = (Arc::clone(inner), Arc::clone(inner));
    let on_effects = dispatch::dispatcher(Arc::clone(inner), decided_at);
    let on_refused = move |refused| callers::refuse(&for_refused, refused);
    recovered.start(&inner.callers, on_effects, on_refused);
    let on_pruned = move |old| for_pruned.loss.kept_after(old);
    host::keep_pruned(&inner.tasks, inner.driver.clone(), retention, on_pruned);
    inner.tasks.spawn(orphans::run(Arc::clone(inner)));
    inner.tasks.spawn(sleep::load(Arc::clone(inner), later));
}

/// This start of the node, as the resources record it.
fn start_of(log: &dyn NodeLog) -> Start {
    let after_loss = log.accepted_loss().map_or(0, |accepted| accepted.epoch);
    Start { number: log.epoch(), log: log.id(), after_loss }
}

/// Loads the open transactions that do not sleep, adds all runs, and releases the locks of others.
/// One with damaged records is reported and does not continue.
fn recover(
    mut log: Box<dyn NodeLog>,
    (runs, locks, loss): (&RunTable, Option<&Locks>, &Loss),
    tasks: &Tasks,
    metrics: &Metrics,
) -> Result<(Recovered<Transaction>, OpenAtLoad), LogError> {
    let mut found = OpenAtLoad::read(|visit| log.visit_open(visit), runs, loss)?;
    let first = found.take_first();
    let recovered = Recovered::<Transaction>::open_only(log, &first, runs.clock.clone(), tasks)?;
    if let Some(locks) = locks {
        locking::release_ended(locks, first.iter().chain(&found.later), loss);
    }
    sleep::report(&recovered.damaged, metrics);
    for (gid, saved, _) in recovered.partition.machines() {
        if let Some(known) = &saved.known {
            runs.insert(known.run, Arc::clone(gid));
        }
    }
    Ok((recovered, found))
}

/// Opens the configured resources, and adds the event store and the caller's participants.
fn open_resources(
    (events, cluster): (Option<Events>, Cluster),
    (configured, mut brokers): (Vec<Settings>, Brokers),
    given: Vec<(String, Arc<dyn Participant>)>,
    claimant: &Claimant,
    metrics: &Metrics,
    ownership: &Ownership,
) -> Result<ResourceTable, StartError> {
    let mut resources = ResourceTable::new();
    let mut add = |one: NewResource| one.enter(&mut resources, metrics, ownership);
    if let Some(store) = event_store::resource(events, cluster, ownership) {
        add(store);
    }
    for one in configured {
        let broker = brokers.remove(&one.name);
        let hides = add(NewResource::open(one, broker, claimant).map_err(StartError::Resource)?);
        if hides {
            tracing::warn!(
                "the configured resource `{EVENTS}` hides the event store of this node: no \
                 transaction can append to it"
            );
        }
    }
    for (name, participant) in given {
        let refuse = |why: &str| {
            StartError::Resource(format!("a participant cannot be called {name:?}: {why}"))
        };
        check_name(&name).map_err(|why| refuse(&why.to_string()))?;
        let (calls, service) = (GIVEN_CALLS, Default::default());
        if add(NewResource { name: name.clone(), participant, calls, receiver: None, service }) {
            return Err(refuse("another resource has this name"));
        }
    }
    Ok(resources)
}
