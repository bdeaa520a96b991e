//! Adds resources to a running node when its configuration is reloaded, so that a new database or
//! service needs no restart. The change is first checked without any effect, and then applied;
//! `Transactions::change_resources` is its entry. The start enters its own resources into the
//! tables in the same way.
//!
//! A new resource first enters the coordinator's tables, where it is like one that was down at the
//! start. Requests can name it once it was claimed and searched for orphans.

use std::{collections::BTreeMap, sync::Arc};

use handfast_node_base::config::{self, Config};
use handfast_participants::{Claimant, Participant, Settings, Start};
use parking_lot::Mutex;

use super::{Lifecycle, claims};
use crate::{
    execution::Shard,
    model::{GROWTHS_MAX, VersionedTable, checks::Rules},
    recovery::orphans,
    resources::{NewResource, Resource, ResourceOptions},
};

/// The state that is needed to open further resources like those of the start.
pub(crate) struct ResourceAdditions {
    pub(crate) claimant: Claimant,
    start: Start,
    /// The participants of the resources that were added, also of those that are not in the table
    /// yet.
    added: Mutex<BTreeMap<String, Arc<dyn Participant>>>,
}

/// The resources of a configuration, checked against those of a running node. If it is dropped,
/// nothing has happened.
pub struct ResourceChange {
    lifecycle: Arc<Lifecycle>,
    rules: Arc<VersionedTable<Rules>>,
    new: Vec<(config::Resource, NewResource, Option<Shard>)>,
    headers: Vec<(Arc<dyn Participant>, Settings)>,
}

impl ResourceAdditions {
    pub(crate) fn new(start: Start) -> Self {
        Self { claimant: Claimant::new(), start, added: Mutex::default() }
    }
}

impl Lifecycle {
    /// See [`Transactions::change_resources`](crate::Transactions::change_resources).
    pub(crate) fn change_resources(
        self: &Arc<Self>,
        rules: &Arc<VersionedTable<Rules>>,
        config: &Config,
    ) -> Result<ResourceChange, String> {
        let ResourceAdditions { claimant, start, added, .. } = &self.adding;
        let added = added.lock().clone();
        let (mut new, mut headers) = (Vec::new(), Vec::new());
        for (one, settings) in
            config.resources.iter().zip(config.resources(self.runs.cluster(), *start))
        {
            let listed = self.resources.get(&one.name).map(|known| &known.participant);
            if let Some(participant) = listed.or(added.get(&one.name)) {
                headers.push((Arc::clone(participant), settings));
                continue;
            }
            let shard = Shard::open(&settings, self.role.tasks())?;
            let options = ResourceOptions::of(one);
            new.push((one.clone(), NewResource::open(settings, options, claimant)?, shard));
        }
        if added.len() + new.len() > GROWTHS_MAX {
            return Err(format!("at most {GROWTHS_MAX} resources can be added without a restart"));
        }
        Ok(ResourceChange { lifecycle: Arc::clone(self), rules: Arc::clone(rules), new, headers })
    }

    /// Enters new resources into the tables of all parts. The parts above `resources` come first,
    /// so that none of them meets a resource that it lacks.
    pub(super) fn add_to_tables(&self, new: Vec<NewResource>) {
        self.resources.add(new, |all| {
            self.isolation.add_resources(all);
            self.execution.add_resources(all);
        });
    }
}

impl ResourceChange {
    /// Applies the change. The future returns true when requests can name the new resources, and
    /// false if the node has ended before. The work goes on if the future is dropped.
    pub fn apply(self) -> impl Future<Output = bool> + Send + use<> {
        let Self { lifecycle, rules, new, headers } = self;
        for (participant, Settings { name, service, .. }) in headers {
            if let Err(why) = participant.set_headers(&service.headers) {
                tracing::warn!(resource = name, why, "its new headers are not used");
            } else {
                service.log_secret_headers(&name);
            }
        }
        let added = new.iter().map(|(_, one, _)| (one.name.clone(), Arc::clone(&one.participant)));
        lifecycle.adding.added.lock().extend(added);
        let for_task = Arc::clone(&lifecycle);
        let ended = lifecycle
            .role
            .in_task(async move { new.is_empty() || add(&for_task, &rules, new).await });
        async { ended.await == Some(true) }
    }
}

async fn add(
    lifecycle: &Arc<Lifecycle>,
    rules: &Arc<VersionedTable<Rules>>,
    new: Vec<(config::Resource, NewResource, Option<Shard>)>,
) -> bool {
    let (configured, unlisted): (Vec<_>, Vec<_>) =
        new.into_iter().map(|(configured, one, shard)| (configured, (one, shard))).unzip();
    // The start must have claimed its own resources first.
    lifecycle.role.ownership().until_active().await;
    let Some(resources) = enter_between_turns(lifecycle, unlisted).await else { return false };
    claims::settle(lifecycle, &resources).await;
    orphans::begin_searches(&lifecycle.recovery, &resources).await;
    lifecycle.consume_replies(rules, resources.iter().map(|resource| &resource.name));
    rules.grow(|rules| rules.add_resources(&configured));
    tracing::info!(resources = ?Vec::from_iter(resources.iter().map(|one| &one.name)), "added");
    true
}

/// Enters resources into the tables between two turns, so that no effect sees only a part of that.
async fn enter_between_turns(
    lifecycle: &Arc<Lifecycle>,
    unlisted: Vec<(NewResource, Option<Shard>)>,
) -> Option<Vec<Arc<Resource>>> {
    let for_job = Arc::clone(lifecycle);
    let listed = lifecycle.runs.ask(move |partition| {
        let (lifecycle, (new, shards)): (_, (Vec<_>, Vec<_>)) =
            (for_job, unlisted.into_iter().unzip());
        let names: Vec<_> = new.iter().map(|one| one.name.clone()).collect();
        lifecycle.add_to_tables(new);
        let shards =
            names.iter().zip(shards).filter_map(|(name, it)| Some((name.clone(), Arc::new(it?))));
        lifecycle.execution.protocols().add(shards.collect());
        // Transactions from a start that had such a resource may still owe it their commit.
        for (gid, saved, live) in partition.machines() {
            let Some(known) = saved.known.as_ref().filter(|known| !known.finished) else {
                continue;
            };
            for (at, _) in (0..).zip(&known.branches).filter(|(_, it)| names.contains(&it.resource))
            {
                lifecycle.isolation.database_locks().restore(partition, gid, Some(at));
                lifecycle.isolation.enter_late(gid, known, live, at);
            }
        }
        names.iter().map(|name| Arc::clone(&lifecycle.resources[name])).collect()
    });
    listed.await.ok()
}
