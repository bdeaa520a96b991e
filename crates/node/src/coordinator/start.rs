//! Starts a node.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::Duration,
};

use handfast_core::{id::Cluster, transaction::Transaction};
use handfast_log::{Log as _, LogError, Sqlite};
use handfast_participants::{Participant, Start};
use handfast_runtime::{Callers, Driver, Staged};

use super::{
    Inner, Node, admission::Admission, callers, callers::Results, claims::Alone,
    deadlocks::Deadlocks, dispatch, health, locking, loss::Loss, metrics::Metrics, ordered,
    protocols::Protocols, reconcile, recovery, resource::Resource, runs::Runs,
};
use crate::{
    Partition,
    events::{EVENTS, EventStore, Events},
    locks::Locks,
};

/// Makes the resources' settings for a cluster and the node's start.
pub type MakeResources =
    Box<dyn FnOnce(&Cluster, Start) -> Vec<handfast_participants::Settings> + Send>;

/// What a node needs to start.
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
         damaged\" in docs/operating.md"
    )]
    Locks(LogError),
    /// The log of idempotency keys could not be opened. Transactions are not concerned.
    #[error(
        "{0}. These are the idempotency keys; the transactions are intact. See \"The log of \
         idempotency keys is lost or damaged\" in docs/operating.md"
    )]
    Keys(LogError),
    /// The event store could not be opened. Transactions are not concerned.
    #[error(
        "{0}. This is the event store; the transactions are intact. See \"The event store is lost \
         or damaged\" in docs/operating.md"
    )]
    Events(LogError),
    /// The log of the consumer groups could not be opened. All else is not concerned.
    #[error("{0}. This log is that of consumer groups: see docs/consumer-groups.md")]
    Groups(LogError),
    /// The sagas could not be read.
    #[error("the sagas were not read: {0}")]
    Sagas(#[from] std::io::Error),
    /// A resource's settings are wrong.
    #[error("{0}")]
    Resource(String),
}

/// Loads the open transactions. One with damaged records is reported and does not continue.
fn open_partition(
    log: Sqlite,
    metrics: &Metrics,
) -> Result<(Partition<Transaction>, Staged<Transaction>), LogError> {
    let (partition, recovered, damaged) = Partition::open_undamaged(log)?;
    for error in damaged {
        tracing::error!(%error, "a transaction does not go on, since its records are damaged");
        metrics.damaged();
    }
    Ok((partition, recovered))
}

/// Opens the configured resources, and adds the event store.
fn open_resources(
    configured: Vec<handfast_participants::Settings>,
    store: EventStore,
    metrics: &Metrics,
    alone: &Alone,
) -> Result<BTreeMap<String, Arc<Resource>>, StartError> {
    let mut resources = BTreeMap::new();
    let mut add = |name: String, participant: Arc<dyn Participant>, calls| {
        let resource = Resource::new(name.clone(), participant, calls, metrics, alone.clone());
        resources.insert(name, Arc::new(resource)).is_some()
    };
    // It gets no calls of services, so these limits mean nothing.
    add(EVENTS.into(), Arc::new(store), (1, Duration::ZERO));
    for one in configured {
        let (name, calls) = (one.name.clone(), (one.connections_max, one.statement_timeout));
        let participant = handfast_participants::open(one).map_err(StartError::Resource)?;
        if add(name, participant, calls) {
            tracing::warn!(
                "the configured resource `{EVENTS}` hides the event store of this node: no \
                 transaction can append to it"
            );
        }
    }
    Ok(resources)
}

impl Node {
    /// Loads the open transactions, and starts recovery. Must run inside tokio.
    ///
    /// # Errors
    /// The node did not start; nothing has happened.
    pub fn start(settings: NodeSettings) -> Result<Self, StartError> {
        let (log, locks) = (settings.log, settings.locks);
        let (cluster, epoch, readers) = (log.cluster().clone(), log.epoch(), log.readers());
        let accepted = log.accepted_loss();
        let after_loss = accepted.map_or(0, |accepted| accepted.epoch);
        let start = Start { number: epoch, log: log.id(), after_loss };
        let loss = Loss::new(accepted, log.held()?);
        let (metrics, alone) = (Metrics::new(), Alone::default());
        let configured = (settings.resources)(&cluster, start);
        let mut protocols = Protocols::new(settings.paxos_acceptors);
        for one in &configured {
            protocols.add(one).map_err(StartError::Resource)?;
        }
        let store = EventStore::new(settings.events, cluster.clone());
        let resources = open_resources(configured, store, &metrics, &alone)?;
        let (mut partition, recovered) = open_partition(log, &metrics)?;
        locking::release_ended(&locks, partition.log(), &loss)?;
        let decided_at = ordered::decided_at(&mut partition)?;
        let runs = Runs::new(epoch, settings.open_max);
        for (gid, saved, _) in partition.machines() {
            if let Some(known) = &saved.known {
                runs.insert(known.run, Arc::clone(gid));
            }
        }
        health::date(&runs, &readers, settings.open_max)?;
        let node = Arc::new(OnceLock::new());
        let begun = Arc::downgrade(&node);
        let on_effects = dispatch::dispatcher(Arc::clone(&node), decided_at);
        let for_refused = Arc::clone(&node);
        let on_refused = move |refused| callers::refuse(for_refused.wait(), refused);
        let driver =
            Driver::start((partition, recovered), on_effects, on_refused, settings.on_broken);
        let inner = Arc::new(Inner {
            driver,
            cluster,
            callers: Callers::default(),
            results: Results::default(),
            runs,
            admission: Admission::new(settings.open_max),
            deadlocks: Deadlocks::default(),
            resources,
            protocols,
            readers,
            servers: reconcile::Servers::new(),
            health: health::Health::default(),
            locks,
            metrics,
            loss,
            alone,
            begun,
            stopping: AtomicBool::new(false),
            ready: AtomicBool::new(false),
        });
        recovery::begin(&inner, settings.recovery_interval, settings.retention);
        Ok(Self { inner })
    }
}
