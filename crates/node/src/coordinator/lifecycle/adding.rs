//! Opens the configured resources: at the start, and new ones while the node runs.
//!
//! A new resource first enters the coordinator's tables, where it is like one that was down at the
//! start. Requests can name it once it was claimed and searched for orphans.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use handfast_participants::{Claimant, Participant, ServiceSettings, Settings, Start};
use parking_lot::Mutex;

use super::claims;
use crate::{
    brokers::{MESSAGES_PER_CONNECTION, Publisher},
    config::{self, Config},
    coordinator::{
        Inner,
        execution::protocols::Shard,
        isolation::gates,
        model::growing::GROWTHS_MAX,
        recovery::orphans,
        resources::{
            pace::Pace,
            resource::{MessageReceiver, Resource, ResourceIndex},
        },
        telemetry::metrics::Metrics,
        transactions::Transactions,
    },
    ownership::Ownership,
};

pub(crate) type ResourceTable = BTreeMap<String, Arc<Resource>>;

/// What later resources have in common with those of the start.
pub(crate) struct Adding {
    pub(crate) claimant: Claimant,
    start: Start,
    pub(crate) search_every: Duration,
    /// The participants of the resources that were added, also of those that are not in the table
    /// yet.
    added: Mutex<BTreeMap<String, Arc<dyn Participant>>>,
}

/// A resource that is in no table, and has not connected.
pub(crate) struct NewResource {
    pub(crate) name: String,
    pub(crate) participant: Arc<dyn Participant>,
    /// How many calls run at once, and how long each may take.
    pub(crate) calls: (usize, Duration),
    pub(crate) receiver: Option<MessageReceiver>,
    pub(crate) service: ServiceSettings,
}

/// The resources of a configuration, checked against those of a running node. If it is dropped,
/// nothing has happened.
pub struct ResourceChange {
    transactions: Transactions,
    new: Vec<(config::Resource, NewResource, Option<Shard>)>,
    headers: Vec<(Arc<dyn Participant>, Settings)>,
}

impl Adding {
    pub(crate) fn new(start: Start, search_every: Duration) -> Self {
        Self { claimant: Claimant::new(), start, search_every, added: Mutex::default() }
    }
}

impl NewResource {
    /// `broker` is given for a broker, with its destination for replies.
    pub(crate) fn open(
        settings: Settings,
        broker: Option<Option<String>>,
        claimant: &Claimant,
    ) -> Result<Self, String> {
        let name = settings.name.clone();
        let calls = (settings.connections_max, settings.statement_timeout);
        let service = settings.service.clone();
        let Some(replies) = broker else {
            let calls =
                (calls.0, if service.has_default_timeout { Duration::MAX } else { calls.1 });
            let participant = handfast_participants::open_as(settings, claimant)?;
            return Ok(Self { name, participant, calls, receiver: None, service });
        };
        let publisher = Arc::new(Publisher::open(settings, replies)?);
        let calls = (calls.0 * MESSAGES_PER_CONNECTION, calls.1);
        let participant = Arc::clone(&publisher) as _;
        Ok(Self {
            name,
            participant,
            calls,
            receiver: Some(MessageReceiver::Broker(publisher)),
            service,
        })
    }

    /// Puts it into a table. Returns whether it replaces another one of its name.
    pub(crate) fn enter(self, all: &mut ResourceTable, metrics: &Metrics, of: &Ownership) -> bool {
        let Self { name, participant, calls, receiver, service } = self;
        let mut resource = Resource::new(name.clone(), participant, calls, metrics, of.clone());
        resource.receiver = receiver;
        (resource.responses, resource.pace) = (service.responses, Pace::new(service.interval));
        resource.place =
            all.get(&name).map_or(ResourceIndex::try_from(all.len()).ok(), |old| old.place);
        gates::share(&mut resource, all);
        all.insert(name, Arc::new(resource)).is_some()
    }
}

impl Transactions {
    /// Opens the resources of `config` that the node lacks, without connecting. Of the others only
    /// the headers count. One change must be applied or dropped before the next is made.
    ///
    /// # Errors
    /// What is wrong, without secrets. Nothing has happened.
    pub fn change_resources(&self, config: &Config) -> Result<ResourceChange, String> {
        let inner = &self.coordinator().inner;
        let Adding { claimant, start, added, .. } = &inner.adding;
        let added = added.lock().clone();
        let (mut new, mut headers) = (Vec::new(), Vec::new());
        for (one, settings) in config.resources.iter().zip(config.resources(&inner.cluster, *start))
        {
            let listed = inner.resources.get(&one.name).map(|known| &known.participant);
            if let Some(participant) = listed.or(added.get(&one.name)) {
                headers.push((Arc::clone(participant), settings));
                continue;
            }
            let shard = Shard::open(&settings, &inner.tasks)?;
            let broker = one.is_broker().then(|| one.replies.clone());
            new.push((one.clone(), NewResource::open(settings, broker, claimant)?, shard));
        }
        if added.len() + new.len() > GROWTHS_MAX {
            return Err(format!("at most {GROWTHS_MAX} resources can be added without a restart"));
        }
        Ok(ResourceChange { transactions: self.clone(), new, headers })
    }
}

impl ResourceChange {
    /// Applies it. The future returns whether requests can name the new resources, or else the node
    /// has ended. The work goes on if it is dropped.
    pub fn apply(self) -> impl Future<Output = bool> + Send + use<> {
        let Self { transactions, new, headers } = self;
        let inner = Arc::clone(&transactions.coordinator().inner);
        for (participant, Settings { name, service, .. }) in headers {
            if let Err(why) = participant.set_headers(&service.headers) {
                tracing::warn!(resource = name, why, "its new headers are not used");
            }
        }
        let added = new.iter().map(|(_, one, _)| (one.name.clone(), Arc::clone(&one.participant)));
        inner.adding.added.lock().extend(added);
        let ended = inner.in_task(async move { new.is_empty() || add(&transactions, new).await });
        async { ended.await == Some(true) }
    }
}

async fn add(
    transactions: &Transactions,
    new: Vec<(config::Resource, NewResource, Option<Shard>)>,
) -> bool {
    let inner = &transactions.coordinator().inner;
    let (configured, unlisted): (Vec<_>, Vec<_>) =
        new.into_iter().map(|(configured, one, shard)| (configured, (one, shard))).unzip();
    // The start must have claimed its own resources first.
    inner.ownership.until_active().await;
    let Some(resources) = list(inner, unlisted).await else { return false };
    claims::settle(inner, &resources).await;
    orphans::begin_searches(inner, &resources).await;
    resources.iter().for_each(|resource| transactions.consume_replies_of(&resource.name));
    transactions.allow(&configured);
    tracing::info!(resources = ?Vec::from_iter(resources.iter().map(|one| &one.name)), "added");
    true
}

/// Enters resources into the tables between two turns, so that no effect sees only a part of that.
async fn list(
    inner: &Arc<Inner>,
    unlisted: Vec<(NewResource, Option<Shard>)>,
) -> Option<Vec<Arc<Resource>>> {
    let for_job = Arc::clone(inner);
    let listed = inner.ask(move |partition| {
        let (inner, mut names, mut shards) = (for_job, Vec::new(), Vec::new());
        inner.resources.grow(|all| {
            for (one, shard) in unlisted {
                names.push(one.name.clone());
                shards.extend(shard.map(|shard| (one.name.clone(), Arc::new(shard))));
                one.enter(all, &inner.metrics, &inner.ownership);
            }
        });
        inner.protocols.add(shards);
        inner.serial.add(&inner.resources);
        // Transactions from a start that had such a resource may still owe it their commit.
        for (gid, saved, live) in partition.machines() {
            let Some(known) = saved.known.as_ref().filter(|known| !known.finished) else {
                continue;
            };
            for (at, _) in (0..).zip(&known.branches).filter(|(_, it)| names.contains(&it.resource))
            {
                inner.serial.restore(partition, gid, Some(at));
                inner.enter_late(gid, known, live, at);
            }
        }
        names.iter().map(|name| Arc::clone(&inner.resources[name])).collect()
    });
    listed.await.ok()
}
