//! Whether everything is well: counts, what needs a person, the resources, and the last hour.
//!
//! It is made only when somebody asks, and all who ask within a second share it. The metrics
//! have the same concerns, and the alert rules read these: so each threshold exists only here.

mod concerns;
mod history;
mod metrics;
mod outboxes;
mod queues;
mod reading;
mod reloads;
mod shares;
mod unknown_keys;
mod workers;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_node_base::{
    config::subscription_store::SubscriptionStore,
    platform::{
        context::Context,
        scope::{Hide, Scope},
    },
    problem::Problem,
};
use handfast_node_coordinator::{Coordinator, Transactions, workers::WorkerList};
use handfast_node_features::{
    events::{groups::Groups, projections::Projections},
    keys::Keys,
};
use handfast_wire::{self as wire, Concern, ConcernKind};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

pub use self::concerns::{FAILURES_MIN, add_concerns};
pub use self::reloads::LastReload;
pub(crate) use self::shares::Measure;
use self::{
    concerns::{CONCERNS_MAX, EXAMPLES},
    history::{History, SAMPLE_EVERY},
    metrics::Scrapes,
    shares::{Measured, Meter},
    unknown_keys::UnknownKeys,
};
use crate::{
    choreography::{flows::Flows, outboxes::Outboxes},
    operations::loss_report::Losses,
};

/// How long an overview is given to all who ask.
const FRESH: Duration = Duration::from_secs(1);
/// As many as there can be.
const GROUPS_MAX: usize = 1_000;
/// How many failing keys of a group are searched for parked ones.
const FAILING_MAX: usize = 100;

/// The state of a node at a glance. Cheap to clone.
#[derive(Clone)]
pub struct Overview(Arc<Shared>);

struct Shared {
    coordinator: Coordinator,
    transactions: Transactions,
    groups: Groups,
    projections: Projections,
    losses: Losses,
    flows: Flows,
    outboxes: Outboxes,
    unknown_keys: UnknownKeys,
    meter: Arc<Meter>,
    scrapes: Scrapes,
    started_at_ms: u64,
    last_reload: Mutex<LastReload>,
    history: Arc<Mutex<History>>,
    /// The last overview of each scope, without samples. The lock is held while one is made.
    last: tokio::sync::Mutex<Vec<(Scope, Instant, wire::Overview)>>,
}

/// The calls that wait for workers, and the queued runs.
#[derive(Default)]
struct WaitingWork {
    workers: WorkerList,
    queues: Vec<wire::SagaQueue>,
}

impl Overview {
    /// Starts to take samples.
    pub(crate) fn open(
        context: &Context,
        transactions: Transactions,
        (keys, groups, projections, losses): (Keys, Groups, Projections, Losses),
        (flows, outboxes): (Flows, Outboxes),
    ) -> Self {
        let coordinator = transactions.coordinator().clone();
        let history = Arc::new(Mutex::new(History::new()));
        let meter = Arc::new(Meter::new(coordinator.clone(), keys.clone()));
        let samples =
            shares::take_samples(coordinator.clone(), Arc::clone(&meter), Arc::clone(&history));
        context.tasks.spawn(samples);
        Self(Arc::new(Shared {
            started_at_ms: coordinator.role().time_of_day_ms(),
            coordinator,
            transactions,
            groups,
            projections,
            losses,
            flows,
            outboxes,
            unknown_keys: UnknownKeys::new(keys),
            meter,
            scrapes: Scrapes::new(context.tasks.clone()),
            last_reload: Mutex::default(),
            history,
            last: tokio::sync::Mutex::default(),
        }))
    }

    /// Notes how the last reload of the configuration has ended.
    pub fn reloaded(&self, last: LastReload) {
        *self.0.last_reload.lock() = last;
    }

    /// Adds the concerns and the workers of the whole node, and the last reload, to the metrics.
    pub(crate) async fn register(&self, registry: &mut Registry) {
        let shared = Arc::clone(&self.0);
        let checked = self.0.scrapes.check(async move {
            shared.coordinator.ownership().check().await.ok()?;
            // Without optimisation, every frame that passes this future on has copies of it.
            let (overview, waiting) = Box::pin(shared.check(&Scope::ALL)).await.ok()?;
            Some((overview.concerns, overview.unchecked.len(), Arc::new(waiting)))
        });
        // Rows stay locked also while the store is down, so the resources are reported then too.
        let (concerns, unchecked, waiting) = checked.await.unwrap_or_else(|| {
            let resources = self.0.coordinator.local_resources();
            (concerns::of_resources(&resources, handfast_runtime::now_ms()), 1, Arc::default())
        });
        let is_subscription = |group: &str| self.0.groups.is_reserved(group);
        metrics::register(&concerns, unchecked, is_subscription, registry);
        workers::register(&waiting.workers, registry);
        queues::register(&waiting.queues, &self.0.coordinator, registry);
        outboxes::register(&self.0.outboxes.statuses(), registry);
        self.0.last_reload.lock().register(registry);
    }

    /// The overview, at most a second old.
    ///
    /// # Errors
    /// The node must not answer, or cannot look now.
    pub async fn show(&self, filter: wire::OverviewFilter) -> Result<wire::Overview, Problem> {
        self.show_within(filter, &Scope::ALL).await
    }

    /// The overview of a scope. It lacks samples and rates, which exist only for the whole node.
    ///
    /// # Errors
    /// The node must not answer, or cannot look now.
    pub async fn show_within(
        &self,
        filter: wire::OverviewFilter,
        scope: &Scope,
    ) -> Result<wire::Overview, Problem> {
        self.0.coordinator.ownership().check().await?;
        let mut last = self.0.last.lock().await;
        last.retain(|(_, made, _)| made.elapsed() < FRESH);
        let mut shown = match last.iter().find(|(of, ..)| of == scope) {
            Some((.., overview)) => overview.clone(),
            None => {
                let overview = self.0.make(scope).await?;
                last.push((scope.clone(), Instant::now(), overview.clone()));
                overview
            }
        };
        if scope.is_all() {
            shown.samples = self.0.history.lock().after(filter.after_ms.unwrap_or(0));
        }
        Ok(shown)
    }
}

impl Shared {
    /// The overview as it is shown.
    async fn make(&self, scope: &Scope) -> Result<wire::Overview, Problem> {
        let (mut overview, WaitingWork { workers, queues }) = Box::pin(self.check(scope)).await?;
        let wire::Overview { verdict, concerns, concerns_omitted, unchecked, .. } = &mut overview;
        // Reloads have metrics of their own, which a standby has too.
        unchecked.extend(self.last_reload.lock().line());
        let outboxes = if scope.is_all() { self.outboxes.statuses() } else { Vec::new() };
        let is_concern = |status: &&wire::outbox::OutboxStatus| {
            concerns.iter().any(|it| it.is_outbox && it.resource.as_ref() == Some(&status.resource))
        };
        unchecked.extend(
            outboxes.iter().filter(|it| !is_concern(it)).filter_map(outboxes::trouble_line),
        );
        *verdict = concerns::verdict(concerns, unchecked);
        *concerns_omitted = concerns::keep_worst(concerns);
        for concern in concerns.iter_mut().filter(|it| it.kind == ConcernKind::ParkedKeys) {
            self.add_parked(concern).await;
        }
        Ok(wire::Overview {
            workers: workers::shown_queues(&workers),
            queues,
            outboxes,
            ..overview
        })
    }

    fn of_loss(&self, scope: &Scope) -> Option<wire::Concern> {
        let mut loss = self.losses.known();
        loss.held.retain(|gid| scope.shows_gid(gid));
        concerns::of_loss(loss)
    }

    /// An overview with all concerns, in no order, and the work that waits.
    async fn check(&self, scope: &Scope) -> Result<(wire::Overview, WaitingWork), Problem> {
        let Self { coordinator, meter, .. } = self;
        let at_ms = coordinator.role().time_of_day_ms();
        let queues = async {
            if scope.is_all() {
                Box::pin(coordinator.api().saga_queues()).await
            } else {
                Vec::new()
            }
        };
        let (queues, census, mut resources, measured, workers) = tokio::join!(
            queues,
            coordinator.api().census_within(scope),
            coordinator.cluster_resources(),
            meter.measure(Some(scope)),
            self.transactions.within(scope).workers()
        );
        let Measured { reading, damaged, damaged_gids, refused, outcomes, .. } = measured;
        let ((mut counts, mut concerns), uncounted) = census?;
        concerns.extend(concerns::of_failures(outcomes.failures(), &resources, scope, at_ms));
        resources.retain(|resource| scope.has_resource(&resource.name));
        resources.iter_mut().for_each(|resource| resource.hide(scope));
        let mut unchecked = concerns::silent_resources(&resources);
        let workers = workers::known(workers, uncounted, &mut unchecked);
        concerns.extend(workers::concerns(&workers, coordinator, at_ms));
        concerns.extend(concerns::of_resources(&resources, at_ms));
        let abandoned = resources.iter().filter(|it| coordinator.has_abandoned_branches(&it.name));
        concerns.extend(abandoned.map(concerns::of_abandoned));
        concerns.extend(concerns::of_damaged(damaged, damaged_gids, scope));
        concerns.extend(concerns::of_overload(refused).filter(|_| scope.is_all()));
        concerns.extend(self.of_loss(scope));
        let blocked = self.outboxes.blocked().filter(|_| scope.is_all());
        concerns.extend(blocked.filter_map(|status| outboxes::concern(status, at_ms)));
        unchecked.extend(self.flows.is_loading().then(|| "flows: their runs are loading".into()));
        concerns.extend(self.flows.within(scope).concerns());
        match self.unknown_keys.get(scope).await {
            Ok(keys) => concerns.extend(keys),
            Err(why) => unchecked.push(format!("idempotency keys: {why}")),
        }
        let groups = self.of_groups(scope, &mut unchecked).await;
        unchecked.extend(groups.as_ref().err().map(|it| format!("consumer groups: {}", it.line())));
        let (of_groups, subscriptions) = groups.unwrap_or_default();
        concerns.extend(of_groups);
        concerns.extend(self.of_projections(scope, at_ms, &mut unchecked).await);
        let history = self.history.lock();
        (counts.committed, counts.aborted) = match scope.is_all() {
            true => history.applied(&reading),
            false => (outcomes.committed, outcomes.aborted),
        };
        let load = |resource| match scope.is_all() {
            true => history.load(resource, &reading),
            false => wire::ResourceLoad { resource, calls_per_second: 0.0, latency: None },
        };
        let overview = wire::Overview {
            at_ms,
            started_at_ms: self.started_at_ms,
            verdict: concerns::verdict(&concerns, &unchecked),
            counts,
            counted_since_ms: Some(outcomes.since_ms).filter(|since_ms| *since_ms > 0),
            concerns,
            concerns_omitted: 0,
            unchecked,
            resources: resources.into_iter().map(load).collect(),
            subscriptions,
            sample_ms: SAMPLE_EVERY.as_secs() * 1_000,
            samples: Vec::new(),
            workers: Vec::new(),
            suspensions: Vec::new(),
            queues: Vec::new(),
            outboxes: Vec::new(),
        };
        Ok((overview, WaitingWork { workers, queues }))
    }

    async fn of_projections(
        &self,
        scope: &Scope,
        at_ms: u64,
        unchecked: &mut Vec<String>,
    ) -> Vec<Concern> {
        let states = self.projections.within(scope).states().await;
        unchecked.extend(states.as_ref().err().map(|why| format!("projections: {why}")));
        states.iter().flatten().flat_map(|it| concerns::of_projection(it, at_ms)).collect()
    }

    async fn of_groups(
        &self,
        scope: &Scope,
        unchecked: &mut Vec<String>,
    ) -> Result<(Vec<Concern>, Vec<wire::SubscriptionLag>), Problem> {
        let all = wire::GroupFilter { limit: Some(GROUPS_MAX), ..wire::GroupFilter::default() };
        let mut concerns = Vec::new();
        let groups = self.groups.within(scope).list(all).await?.groups;
        for (name, why) in self.groups.troubled_subscriptions() {
            if scope.is_all() && groups.iter().all(|group| group.name != name) {
                let blocked = Concern::new(ConcernKind::GroupBlocked, &why, 1);
                concerns.push(Concern { group: Some(name), ..blocked });
            }
        }
        let mut loops = self.groups.loop_concerns().await?;
        loops.retain(|it| {
            scope.is_all() || groups.iter().any(|group| it.group.as_ref() == Some(&group.name))
        });
        let (behind, unknown) = self.groups.behind(&groups, self.started_at_ms).await?;
        concerns.extend(behind);
        let line = |name| format!("consumer group {name}: its next event has not been found yet");
        unchecked.extend(unknown.into_iter().take(CONCERNS_MAX).map(line));
        let lags = groups.iter().filter(|group| group.subscription).map(lag_of).collect();
        for group in groups {
            let blocked = group.trouble.map(|why| Concern::new(ConcernKind::GroupBlocked, &why, 1));
            let parked = (group.parked > 0).then(|| {
                Concern::new(ConcernKind::ParkedKeys, "an event failed too often", group.parked)
            });
            let named = |concern| Concern { group: Some(group.name.clone()), ..concern };
            concerns.extend(blocked.into_iter().chain(parked).map(named));
        }
        concerns.extend(loops);
        Ok((concerns, lags))
    }

    /// Adds examples of a group's parked keys, and what the worker said of the first.
    async fn add_parked(&self, concern: &mut Concern) {
        let (name, limit) = (concern.group.as_deref().unwrap_or_default(), Some(FAILING_MAX));
        let group = self.groups.show(name, wire::FailingFilter { after: None, limit }).await;
        let Ok(wire::ConsumerGroup { mut failing, next, .. }) = group else { return };
        failing.retain(|key| key.parked_at_ms.is_some());
        failing.sort_by_key(|key| key.parked_at_ms);
        if let Some(oldest) = failing.first() {
            concern.error.clone_from(&oldest.reason);
            concern.oldest_at_ms = oldest.parked_at_ms.filter(|_| next.is_none());
        }
        concern.examples = failing.into_iter().take(EXAMPLES).map(|key| key.key).collect();
    }
}

fn lag_of(group: &wire::ConsumerGroup) -> wire::SubscriptionLag {
    let mut shown = wire::SubscriptionLag::default();
    let is_at_broker = SubscriptionStore::is_held_stream(&group.settings.prefix);
    shown.lag = if is_at_broker { group.broker_lag } else { Some(group.lag) };
    shown.name.clone_from(&group.name);
    shown
}
