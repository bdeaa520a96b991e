//! Whether everything is well: counts, what needs a person, the resources, and the last hour.
//!
//! It is made only when somebody asks, and all who ask within a second share it.

mod history;
mod reading;
mod reloads;
mod shares;
mod unknown_keys;

use std::{
    cmp::Reverse,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_wire::{self as wire, ConcernKind, Verdict};
use parking_lot::Mutex;

pub use self::reloads::LastReload;
pub(crate) use self::shares::Measure;
use self::{
    history::{History, SAMPLE_EVERY},
    shares::{Measured, Meter},
    unknown_keys::UnknownKeys,
};
use crate::{
    context::Context,
    coordinator::Coordinator,
    events::{groups::Groups, projections::Projections},
    flows::Flows,
    keys::Keys,
    loss::Losses,
    problem::Problem,
    scope::{Hide, Scope},
    subscription_store::SubscriptionStore,
};

/// How long an overview is given to all who ask.
const FRESH: Duration = Duration::from_secs(1);
/// Most concerns of one kind.
const CONCERNS_MAX: usize = 20;
/// How many keys or transactions a concern names.
const EXAMPLES: usize = 3;
/// As many as there can be.
const GROUPS_MAX: usize = 1_000;
/// How many failing keys of a group are searched for parked ones.
const FAILING_MAX: usize = 100;

/// The state of a node at a glance. Cheap to clone.
#[derive(Clone)]
pub struct Overview(Arc<Shared>);

struct Shared {
    coordinator: Coordinator,
    groups: Groups,
    projections: Projections,
    losses: Losses,
    flows: Flows,
    unknown_keys: UnknownKeys,
    meter: Arc<Meter>,
    started_at_ms: u64,
    last_reload: Mutex<LastReload>,
    history: Arc<Mutex<History>>,
    /// The last overview of each scope, without samples. The lock is held while one is made.
    last: tokio::sync::Mutex<Vec<(Scope, Instant, wire::Overview)>>,
}

impl Overview {
    /// Starts to take samples.
    pub(crate) fn open(
        context: &Context,
        coordinator: Coordinator,
        (keys, groups, projections, losses): (Keys, Groups, Projections, Losses),
        flows: Flows,
    ) -> Self {
        let history = Arc::new(Mutex::new(History::new()));
        let meter = Arc::new(Meter::new(coordinator.clone(), keys.clone()));
        let samples =
            shares::take_samples(coordinator.clone(), Arc::clone(&meter), Arc::clone(&history));
        context.tasks.spawn(samples);
        Self(Arc::new(Shared {
            started_at_ms: coordinator.parts().role().time_of_day_ms(),
            coordinator,
            groups,
            projections,
            losses,
            flows,
            unknown_keys: UnknownKeys::new(keys),
            meter,
            last_reload: Mutex::default(),
            history,
            last: tokio::sync::Mutex::default(),
        }))
    }

    /// Notes how the last reload of the configuration has ended.
    pub fn reloaded(&self, last: LastReload) {
        *self.0.last_reload.lock() = last;
    }

    pub(crate) fn last_reload(&self) -> LastReload {
        *self.0.last_reload.lock()
    }

    /// The overview, at most a second old.
    ///
    /// # Errors
    /// The node must not answer, or cannot look now.
    pub async fn show(&self, filter: wire::OverviewFilter) -> Result<wire::Overview, Problem> {
        self.show_within(filter, &Scope::ALL).await
    }

    /// The overview of a scope. It lacks the last hour, which is counted only for the whole node.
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
        let overview = match last.iter().find(|(of, ..)| of == scope) {
            Some((.., overview)) => overview.clone(),
            None => {
                let overview = self.0.make(scope).await?;
                last.push((scope.clone(), Instant::now(), overview.clone()));
                overview
            }
        };
        if !scope.is_all() {
            return Ok(overview);
        }
        let samples = self.0.history.lock().after(filter.after_ms.unwrap_or(0));
        Ok(wire::Overview { samples, ..overview })
    }
}

impl Shared {
    async fn make(&self, scope: &Scope) -> Result<wire::Overview, Problem> {
        let Self { coordinator, meter, .. } = self;
        let at_ms = coordinator.parts().role().time_of_day_ms();
        let resources = coordinator
            .parts()
            .recovery()
            .with_shares(coordinator.parts().recovery().resources_now());
        let (census, mut resources, Measured { reading, damaged, .. }) = tokio::join!(
            coordinator.parts().api().census_within(scope),
            resources,
            meter.measure()
        );
        let ((mut counts, mut concerns), uncounted) = census?;
        resources.retain(|resource| scope.has_resource(&resource.name));
        resources.iter_mut().for_each(|resource| resource.hide(scope));
        let mut unchecked = unchecked(&resources, damaged);
        unchecked.extend(uncounted);
        unchecked.extend(self.last_reload.lock().line());
        concerns.extend(resources.iter().filter_map(of_resource));
        let mut loss = self.losses.known();
        loss.held.retain(|gid| scope.shows_gid(gid));
        concerns.extend(of_loss(loss));
        unchecked.extend(self.flows.is_loading().then(|| "flows: their runs are loading".into()));
        concerns.extend(self.flows.within(scope).concerns());
        match self.unknown_keys.get(scope).await {
            Ok(keys) => concerns.extend(keys),
            Err(why) => unchecked.push(format!("idempotency keys: {why}")),
        }
        let groups = self.of_groups(scope).await;
        unchecked.extend(groups.as_ref().err().map(|it| format!("consumer groups: {}", it.line())));
        let (of_groups, subscriptions) = groups.unwrap_or_default();
        concerns.extend(of_groups);
        unchecked.extend(self.of_projections(scope).await);
        let verdict = verdict(&concerns, &unchecked);
        let concerns_omitted = keep_worst(&mut concerns);
        for concern in concerns.iter_mut().filter(|it| it.kind == ConcernKind::ParkedKeys) {
            self.add_parked(concern).await;
        }
        let history = self.history.lock();
        if scope.is_all() {
            (counts.committed, counts.aborted) = history.applied(&reading);
        }
        let load = |resource| match scope.is_all() {
            true => history.load(resource, &reading),
            false => wire::ResourceLoad { resource, calls_per_second: 0.0, latency: None },
        };
        Ok(wire::Overview {
            at_ms,
            started_at_ms: self.started_at_ms,
            verdict,
            counts,
            concerns,
            concerns_omitted,
            unchecked,
            resources: resources.into_iter().map(load).collect(),
            subscriptions,
            sample_ms: SAMPLE_EVERY.as_secs() * 1_000,
            samples: Vec::new(),
        })
    }

    async fn of_groups(
        &self,
        scope: &Scope,
    ) -> Result<(Vec<wire::Concern>, Vec<wire::SubscriptionLag>), Problem> {
        let all = wire::GroupFilter { limit: Some(GROUPS_MAX), ..wire::GroupFilter::default() };
        let mut concerns = Vec::new();
        let groups = self.groups.within(scope).list(all).await?.groups;
        for (name, why) in self.groups.troubled_subscriptions() {
            if scope.is_all() && groups.iter().all(|group| group.name != name) {
                let blocked = concern(ConcernKind::GroupBlocked, &why, 1);
                concerns.push(wire::Concern { group: Some(name), ..blocked });
            }
        }
        let mut loops = self.groups.loop_concerns().await?;
        loops.retain(|it| {
            scope.is_all() || groups.iter().any(|group| it.group.as_ref() == Some(&group.name))
        });
        let lags = groups.iter().filter(|group| group.subscription).map(lag_of).collect();
        for group in groups {
            let blocked = group.trouble.map(|why| concern(ConcernKind::GroupBlocked, &why, 1));
            let parked = (group.parked > 0).then(|| {
                concern(ConcernKind::ParkedKeys, "an event failed too often", group.parked)
            });
            let named = |concern| wire::Concern { group: Some(group.name.clone()), ..concern };
            concerns.extend(blocked.into_iter().chain(parked).map(named));
        }
        concerns.extend(loops);
        Ok((concerns, lags))
    }

    async fn of_projections(&self, scope: &Scope) -> Vec<String> {
        let failing = self.projections.failing().await.into_iter();
        let failing = failing.filter(|(name, _)| scope.has_name(name));
        failing.take(CONCERNS_MAX).map(of_projection).collect()
    }

    /// Adds examples of a group's parked keys, and what the worker said of the first.
    async fn add_parked(&self, concern: &mut wire::Concern) {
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

/// The resources and transactions of which nothing is known.
fn unchecked(resources: &[wire::Resource], damaged: u64) -> Vec<String> {
    let silent = resources.iter().filter(|one| one.health == wire::Health::Unknown);
    let silent = silent.map(|one| format!("resource {}: it has not answered yet", one.name));
    let damaged = (damaged > 0).then(|| {
        format!("transactions with damaged records ({damaged}): the log output names them")
    });
    silent.chain(damaged).collect()
}

fn concern(kind: ConcernKind, error: &str, count: u64) -> wire::Concern {
    wire::Concern {
        kind,
        resource: None,
        group: None,
        flow: None,
        error: error.into(),
        count,
        action_fails: false,
        at_least: false,
        oldest_at_ms: None,
        examples: Vec::new(),
        filter: None,
    }
}

fn of_resource(resource: &wire::Resource) -> Option<wire::Concern> {
    let found = match resource.health {
        wire::Health::Down => {
            let fault = resource.last_fault.as_deref().unwrap_or("it does not answer");
            concern(ConcernKind::Down, fault, 1)
        }
        _ => concern(ConcernKind::Unfit, resource.unfit.as_ref()?, 1),
    };
    Some(wire::Concern { resource: Some(resource.name.clone()), ..found })
}

/// The node only has the projection's word, and cannot tell whether the failure passes.
fn of_projection((name, progress): (String, wire::ProjectionProgress)) -> String {
    let (version, error) = (progress.version, progress.error.unwrap_or_default());
    format!("projection {name}, version {version}: it reports that it fails: {error}")
}

fn of_loss(wire::Loss { on_hold, held, until_ms, .. }: wire::Loss) -> Option<wire::Concern> {
    let error = match (on_hold.is_empty(), held.is_empty()) {
        (true, true) => return None,
        (true, false) => "transactions that were unfinished at the loss wait for a command".into(),
        (false, _) => format!("the node refuses new work: {}", on_hold.join(", ")),
    };
    Some(wire::Concern {
        // The list of held transactions ends there.
        at_least: held.len() >= 1_000,
        oldest_at_ms: until_ms,
        examples: held.iter().take(EXAMPLES).cloned().collect(),
        ..concern(ConcernKind::Loss, &error, held.len() as u64)
    })
}

fn verdict(concerns: &[wire::Concern], unchecked: &[String]) -> Verdict {
    let may_pass =
        |it: &wire::Concern| matches!(it.kind, ConcernKind::Retrying | ConcernKind::Down);
    match concerns.iter().all(may_pass) {
        false => Verdict::Act,
        true if concerns.is_empty() && unchecked.is_empty() => Verdict::Well,
        true => Verdict::Watch,
    }
}

/// Sorts the concerns, and keeps the largest of each kind. Returns how many it has removed.
fn keep_worst(concerns: &mut Vec<wire::Concern>) -> u64 {
    concerns.sort_by_key(|concern| (concern.kind, Reverse(concern.count)));
    let (all, kinds) = (concerns.len(), concerns.chunk_by(|one, other| one.kind == other.kind));
    *concerns = kinds.flat_map(|kind| kind.iter().take(CONCERNS_MAX).cloned()).collect();
    (all - concerns.len()) as u64
}
