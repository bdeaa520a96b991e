//! The table of a node's *resources*: the databases, services, brokers and workers that
//! transactions can name. Clients name resources and never addresses, so every call and every
//! search of recovery finds its participant here. This file opens each resource from its settings,
//! and checks that the branches of a request fit their resources. `lifecycle` fills the table at
//! the start, and a reload can add to it.

pub(super) mod brokers;
mod event_store;
pub(super) mod limiter;
mod own_commits;
mod pace;
mod resource;
pub(super) mod saga_starter;
pub(super) mod worker_findings;
pub(super) mod workers;

use std::{collections::BTreeMap, ops::Deref, sync::Arc, time::Duration};

use handfast_brokers::Broker;
use handfast_core::{transaction::Branch, work::Work};
use handfast_node_base::problem::{Problem, codes};
use handfast_participants::{Claimant, Participant, ServiceSettings, Settings};
use handfast_saga::{SAGAS, START};

use self::pace::Pace;
pub(crate) use self::resource::limits::count_shares;
pub(crate) use self::resource::{MessageReceiver, ProtocolSupport, Resource, TimedCall};
use self::{saga_starter::Starts, workers::Workers};
use super::{
    model::{Rejected, VersionedTable, functions::RUN},
    role::Role,
    runs::{ResourceIndex, Runs},
    telemetry::{ResourceMetrics, ServerAddress, Telemetry},
};
use crate::resources::brokers::{MESSAGES_PER_CONNECTION, Publisher};

/// Most calls that wait for the workers of one resource or run there. Further ones wait in order.
const WORKER_CALLS_MAX: usize = 200_000;
/// Most starts of sagas that are under way. Each waits for a sync, which they share.
const START_CALLS_MAX: usize = 1_024;

pub(crate) type ResourceTable = BTreeMap<String, Arc<Resource>>;

/// The resources by their names. A reload can add some.
pub struct Resources {
    role: Arc<Role>,
    telemetry: Arc<Telemetry>,
    runs: Arc<Runs>,
    table: VersionedTable<ResourceTable>,
    own_commits: own_commits::OwnCommits,
}

impl Deref for Resources {
    type Target = ResourceTable;

    fn deref(&self) -> &ResourceTable {
        &self.table
    }
}

/// A resource that is opened from its settings, but is not in the table yet and has not connected.
pub(crate) struct NewResource {
    pub(crate) name: String,
    pub(crate) participant: Arc<dyn Participant>,
    /// How many calls run at once, and how long each may take.
    pub(crate) calls: (usize, Duration),
    pub(crate) receiver: Option<MessageReceiver>,
    pub(crate) service: ServiceSettings,
    pub(crate) server: Option<ServerAddress>,
    pub(crate) workers: Option<Arc<Workers>>,
    starts: Option<Arc<Starts>>,
    pace: Pace,
    may_decide: bool,
    session_leases: Option<bool>,
}

/// The settings of a resource that the node applies, and its participant does not know.
#[derive(Default)]
pub(crate) struct ResourceOptions {
    /// Given for a broker, with its destination for replies.
    broker: Option<Option<String>>,
    /// Whether a 429 pauses the other calls too. By default it does if a rate is stated.
    pauses_resource: Option<bool>,
    /// Given if workers take its calls.
    lease: Option<Duration>,
    may_decide: bool,
    session_leases: Option<bool>,
}

impl ResourceOptions {
    pub(crate) fn of(configured: &handfast_node_base::config::Resource) -> Self {
        Self {
            broker: configured.is_broker().then(|| configured.replies.clone()),
            pauses_resource: configured.calls.pauses_resource,
            lease: configured.calls.lease,
            may_decide: configured.may_decide,
            session_leases: configured.session_leases.or(configured.may_decide.then_some(true)),
        }
    }
}

impl NewResource {
    /// A resource with this participant, and with defaults for everything else.
    pub(crate) fn of(
        name: String,
        participant: Arc<dyn Participant>,
        calls: (usize, Duration),
    ) -> Self {
        let service = ServiceSettings::default();
        let pace = Pace::new(None, false);
        Self {
            name,
            participant,
            calls,
            receiver: None,
            service,
            server: None,
            workers: None,
            starts: None,
            pace,
            may_decide: false,
            session_leases: None,
        }
    }

    pub(crate) fn of_workers(name: String, lease: Duration) -> Self {
        let workers = Arc::new(Workers::new(lease));
        let bare = Self::of(name, Arc::clone(&workers) as _, (WORKER_CALLS_MAX, Duration::MAX));
        Self { workers: Some(workers), ..bare }
    }

    pub(crate) fn of_starts() -> Self {
        let starts = Arc::<Starts>::default();
        let calls = (START_CALLS_MAX, Duration::MAX);
        Self { starts: Some(Arc::clone(&starts)), ..Self::of(SAGAS.into(), starts, calls) }
    }

    fn metrics(&self, telemetry: &Telemetry) -> ResourceMetrics {
        match self.starts {
            Some(_) => telemetry.metrics().times_of_starts(&self.name),
            None => {
                telemetry.metrics().times(&self.name, self.participant.capabilities().takes_calls)
            }
        }
    }

    pub(crate) fn open(
        settings: Settings,
        options: ResourceOptions,
        claimant: &Claimant,
    ) -> Result<Self, String> {
        let name = settings.name.clone();
        if let Some(lease) = options.lease {
            return Ok(Self::of_workers(name, lease));
        }
        let calls = (settings.connections_max, settings.statement_timeout);
        let service = settings.service.clone();
        let server = ServerAddress::of(&settings.url);
        let Some(replies) = options.broker else {
            let calls =
                (calls.0, if service.has_default_timeout { Duration::MAX } else { calls.1 });
            let participant = handfast_participants::open_as(settings, claimant)?;
            service.log_secret_headers(&name);
            let pauses_resource = options.pauses_resource.unwrap_or(service.interval.is_some());
            let pace = Pace::new(service.interval, pauses_resource);
            let ResourceOptions { may_decide, session_leases, .. } = options;
            let bare = Self::of(name, participant, calls);
            return Ok(Self { service, server, pace, may_decide, session_leases, ..bare });
        };
        let publisher = Arc::new(Publisher::open(settings, replies)?);
        let calls = (calls.0 * MESSAGES_PER_CONNECTION, calls.1);
        let participant = Arc::clone(&publisher) as _;
        let receiver = Some(MessageReceiver::Broker(publisher));
        Ok(Self { receiver, service, server, ..Self::of(name, participant, calls) })
    }
}

impl Resources {
    /// An empty table.
    pub(crate) fn new(runs: Arc<Runs>) -> Self {
        let role = Arc::clone(runs.role());
        let telemetry = Arc::clone(runs.telemetry());
        let table = VersionedTable::new(ResourceTable::new());
        Self { role, telemetry, runs, table, own_commits: own_commits::OwnCommits::default() }
    }

    /// Adds resources; a later one replaces an earlier one of its name. `prepare` gets the new
    /// table before anybody else can see it.
    pub(crate) fn add(&self, new: Vec<NewResource>, prepare: impl FnOnce(&ResourceTable)) {
        self.table.grow(|table| {
            for one in new {
                let index =
                    table.get(&one.name).map_or(table.len().try_into().ok(), |old| old.index);
                table.insert(one.name.clone(), Arc::new(Resource::new(one, index, self)));
            }
            prepare(table);
        });
    }

    pub(crate) fn find(&self, name: &str) -> Result<&Arc<Resource>, Rejected> {
        self.get(name).ok_or_else(|| Rejected::NoSuchResource(name.into()))
    }

    pub(crate) fn index_of(&self, name: &str) -> Option<ResourceIndex> {
        self.get(name)?.index
    }

    /// Refuses branches at resources that do not exist. A wait has none.
    pub(crate) fn check_known(&self, branches: &[Branch]) -> Result<(), Rejected> {
        let is_wait = |branch: &Branch| {
            branch.resource.is_empty() && matches!(branch.planned.work, Work::Calls(_))
        };
        branches
            .iter()
            .filter(|it| !is_wait(it))
            .try_for_each(|it| self.find(&it.resource).map(drop))
    }

    /// The participant that takes the starts at a resource.
    pub fn starts_at(&self, resource: &str) -> Result<&Starts, Problem> {
        self.get(resource).and_then(|it| it.starts.as_deref()).ok_or_else(|| {
            Problem::new(&codes::WRONG_WORK, format!("the resource `{resource}` starts no saga"))
                .cure("Use the built-in resource `sagas`. A configured one of that name hides it.")
        })
    }

    /// The resources that lists show. The one for starts has neither settings nor health.
    pub(crate) fn listed(&self) -> impl Iterator<Item = (&String, &Arc<Resource>)> {
        self.iter().filter(|(_, resource)| resource.starts.is_none())
    }

    /// Refuses a function at a service, and a call that workers or `sagas` do not take.
    pub(crate) fn check_functions(&self, branches: &[Branch]) -> Result<(), Problem> {
        branches.iter().try_for_each(|Branch { name, resource, planned }| {
            let Work::Calls(calls) = &planned.work else { return Ok(()) };
            let found = self.get(resource);
            let has_workers = found.is_some_and(|it| it.workers.is_some());
            let (what, cure) = match (calls.act.method == RUN, has_workers) {
                _ if found.is_some_and(|it| it.starts.is_some()) && calls.act.method != START => (
                    "only starts sagas",
                    "Write `START /SAGA`, or use a resource that is a service.",
                ),
                (true, false) => (
                    "has no workers, so it runs no function",
                    "Use the resource `workers`, or one with `url = \"worker:\"`.",
                ),
                (false, true) => (
                    "has workers, which only run functions",
                    "Write `RUN /SAGA/VERSION/STEP`, or use a resource that is a service.",
                ),
                _ => return Ok(()),
            };
            let detail = format!("the resource `{resource}` {what}");
            Err(Problem::new(&codes::WRONG_WORK, detail).cure(cure).branch(name))
        })
    }

    /// The workers of each resource that has some.
    pub(crate) fn all_workers(&self) -> impl Iterator<Item = &Arc<Workers>> {
        self.values().filter_map(|resource| resource.workers.as_ref())
    }

    /// Whether a new transaction has only one branch, and its participant can prove how that ended.
    pub(crate) fn commits_in_one_phase(&self, branches: &[Branch]) -> bool {
        matches!(branches, [only] if self.table[&only.resource].participant.one_phase())
    }

    pub(crate) fn publisher(&self, resource: &str) -> Option<&Arc<Publisher>> {
        match self.table.get(resource)?.receiver.as_ref()? {
            MessageReceiver::Broker(publisher) => Some(publisher),
            MessageReceiver::Store(_) | MessageReceiver::RemoteStore(_) => None,
        }
    }

    /// The broker of a resource, if it is one. It is closed with the resources.
    pub fn broker(&self, resource: &str) -> Option<Arc<dyn Broker>> {
        Some(Arc::clone(&self.publisher(resource)?.broker))
    }

    /// Adds destinations to those that a check of a broker looks at.
    pub fn name_destinations(&self, resource: &str, names: impl IntoIterator<Item = String>) {
        if let Some(publisher) = self.publisher(resource) {
            publisher.name(names);
        }
    }

    pub(super) fn runs(&self) -> &Arc<Runs> {
        &self.runs
    }
}
