//! The features of a node's API. This is the only list of all of them.
//!
//! A feature owns its routes, their handlers and their part of the document. A request first passes
//! the [`door`](crate::http::door); then it is read and checked, and only then the node gets it.

use std::{sync::Arc, time::Duration};

use axum::extract::FromRef;
use handfast_log::{LogError, Sqlite, SqliteOptions};
use prometheus_client::registry::Registry;

use crate::{
    config::Config,
    events::{self, Events},
    groups::{self, Groups},
    http::{
        auth::Auth,
        door::{App, Door, Listed, Routes},
        room::Room,
    },
    keys::{self, Keys},
    locks::{self, Locks},
    node::{Node, NodeSettings, StartError},
    peers,
    projections::{self, Projections},
    resources,
    sagas::{self, Sagas},
    schemas, snapshots, subjects, system,
    transactions::{self, checks::Rules},
};

struct Feature {
    routes: fn() -> Routes<Api>,
    #[cfg(feature = "openapi")]
    document: fn() -> utoipa::openapi::OpenApi,
}

/// The features, by their modules.
macro_rules! features {
    ($($feature:ident),*) => {
        [$(Feature {
            routes: $feature::routes,
            #[cfg(feature = "openapi")]
            document: <$feature::Document as utoipa::OpenApi>::openapi,
        }),*]
    };
}

const ALL: [Feature; 13] = features![
    transactions,
    sagas,
    locks,
    keys,
    events,
    groups,
    schemas,
    subjects,
    snapshots,
    projections,
    resources,
    peers,
    system
];

/// What the features of a running node keep: its logs, and the threads and tasks that work on them.
#[derive(Clone)]
pub struct Services {
    /// The transactions, with the resources that take part in them.
    pub node: Node,
    pub(crate) sagas: Arc<Sagas>,
    pub(crate) locks: Locks,
    pub(crate) keys: Keys,
    pub(crate) events: Events,
    pub(crate) groups: Groups,
    pub(crate) projections: Arc<Projections>,
}

/// What the handlers of all features share.
pub(crate) type Api = Arc<Shared>;

pub(crate) struct Shared {
    pub(crate) services: Services,
    pub(crate) rules: Rules,
}

impl std::ops::Deref for Shared {
    type Target = Services;

    fn deref(&self) -> &Services {
        &self.services
    }
}

impl FromRef<Api> for Keys {
    fn from_ref(api: &Api) -> Self {
        api.keys.clone()
    }
}

impl FromRef<Api> for Events {
    fn from_ref(api: &Api) -> Self {
        api.events.clone()
    }
}

impl FromRef<Api> for Groups {
    fn from_ref(api: &Api) -> Self {
        api.groups.clone()
    }
}

impl Services {
    /// Opens the data directory and continues what is in it. Must run inside tokio. `on_broken` is
    /// called if a log fails. The process must then stop, since the content of the log is not known
    /// any more.
    ///
    /// # Errors
    /// The node did not start; nothing has happened.
    pub fn start(
        config: &Config,
        on_broken: impl Fn(LogError) + Clone + Send + 'static,
    ) -> Result<Self, StartError> {
        let options = SqliteOptions { cluster: config.cluster.clone(), ..SqliteOptions::default() };
        let log = Sqlite::open(&config.data_dir, options)?;
        let sagas = Sagas::open(&config.data_dir)?;
        let retention = Duration::from_millis(config.retention_ms);
        let locks = Locks::start(&config.data_dir, log.cluster(), retention, on_broken.clone())
            .map_err(StartError::Locks)?;
        let keys_retention = Duration::from_millis(config.keys_retention_ms);
        let keys = Keys::start(&config.data_dir, log.cluster(), keys_retention, on_broken.clone())
            .map_err(StartError::Keys)?;
        let events =
            Events::start(&config.data_dir, on_broken.clone()).map_err(StartError::Events)?;
        let groups =
            Groups::start(&config.data_dir, log.cluster(), events.clone(), on_broken.clone())
                .map_err(StartError::Groups)?;
        let for_resources = config.clone();
        let node = Node::start(NodeSettings {
            log,
            locks: locks.clone(),
            events: events.clone(),
            resources: Box::new(move |cluster, start| for_resources.resources(cluster, start)),
            paxos_acceptors: config.paxos_acceptors.clone(),
            recovery_interval: Duration::from_millis(config.recovery_interval_ms),
            open_max: config.open_max,
            retention,
            on_broken: Box::new(on_broken),
        })?;
        tokio::spawn(subjects::recover(events.clone()));
        tokio::spawn(events::maintain(events.clone()));
        let projections = Arc::new(Projections::open(&config.data_dir));
        Ok(Self { node, sagas: Arc::new(sagas), locks, keys, events, groups, projections })
    }

    /// The whole API of the node.
    pub fn router(&self, config: &Config) -> App {
        let auth = Auth::new(config.tokens.clone(), !config.allow_remote_without_auth);
        let room = Room::of(config);
        self.node.limit_queue(room.requests);
        let door = Door::new(auth, room, config.limits.body_bytes_max);
        let rules = Rules::new(config, self.node.cluster());
        let door = door.with_memory(config.limits.memory_bytes_max).of(self.node.clone());
        door.guard(routes(), Arc::new(Shared { services: self.clone(), rules }))
    }

    /// Refuses new requests, waits up to `grace` for the callers that wait, and closes the logs.
    /// What is unfinished continues at the next start.
    pub async fn stop(&self, grace: Duration) {
        // They never end by themselves.
        self.events.end_followers();
        // Transactions release their locks when they end.
        self.node.stop(grace).await;
        tokio::join!(self.locks.stop(), self.keys.stop(), self.groups.stop());
        self.events.stop().await;
    }

    /// Prometheus text.
    pub(crate) async fn metrics(&self) -> String {
        let mut registry = Registry::with_prefix("handfast");
        self.node.register(&mut registry);
        self.locks.register(&mut registry);
        self.keys.register(&mut registry);
        self.events.register(&mut registry).await;
        self.groups.register(&mut registry).await;
        self.projections.register(&self.events, &mut registry).await;
        self.node.metrics(&registry).await
    }
}

/// Every request that a node answers, with the role that it needs.
pub fn listed() -> Vec<Listed> {
    routes().listed()
}

fn routes() -> Routes<Api> {
    ALL.iter().fold(Routes::default(), |all, feature| all.and((feature.routes)()))
}

/// The OpenAPI document of this API, as /openapi.json returns it. It is generated from the
/// handlers' documentation by a test, because that code makes every build longer.
pub const DOCUMENT: &str = include_str!("../../../docs/openapi.json");

/// Generates the document.
#[cfg(feature = "openapi")]
pub fn document() -> String {
    let document = crate::http::openapi::document(ALL.iter().map(|feature| (feature.document)()));
    document.to_pretty_json().expect("the document has text keys only") + "\n"
}
