//! Chooses the implementations and the background tasks for the node's role, once at the start. A
//! node runs alone, as the owner (leader) of a spread cluster, or as a share, which runs some of
//! the transactions and uses the owner's locks, events and leases. These choices are made in one
//! place, so that the other parts rarely need to test the role. `start` calls these functions.

use std::sync::Arc;

use handfast_core::{id::Cluster, share::first_run, transaction::Transaction};
use handfast_log::Documents;
use handfast_node_base::platform::{
    cluster::ownership::{ClusterRole, Ownership},
    context::Context,
    partition_host::Partition,
    refusal_after_restore::Hold,
};
use handfast_node_features::{
    events::{Events, RemoteStore},
    locks::Locks,
};
use handfast_storage::Collection;

use super::Lifecycle;
use crate::{
    execution::BorrowSlots,
    execution::{Execution, Protocols, lanes},
    isolation::{
        Isolation, LocksAtOwner, NamedLocks, RunningSteps, keep_polling, use_owners_table,
    },
    leases::Leases,
    model::call_rules::SagaStep,
    recovery::ended,
    resources::{NewResource, Resources},
    runs::{RunsSettings, loss},
};
use handfast_node_base::problem::Problem;

/// The node's own `events`; a share uses those of the owner.
pub(super) fn event_store(
    ownership: &Ownership,
    events: Option<Events>,
    cluster: &Cluster,
) -> Option<NewResource> {
    match ownership.role() {
        ClusterRole::Share(members) => {
            let store = RemoteStore { members: members.clone(), epoch: ownership.epoch()?.number };
            Some(NewResource::remote_event_store(store))
        }
        _ => Some(NewResource::event_store(events?, cluster.clone())),
    }
}

pub(super) fn runs_settings(
    ownership: &Ownership,
    (open_max, waiting_max): (usize, usize),
    hold: Option<Hold>,
) -> RunsSettings {
    let share = ownership.members().and_then(|members| members.spread.share());
    RunsSettings {
        open_max,
        waiting_max,
        hold,
        first_number: first_run(share.unwrap_or(0)),
        has_many_writers: ownership.members().is_some(),
        is_released_by_shares: matches!(ownership.role(), ClusterRole::Owner(_)),
    }
}

/// The documents in which the node keeps its leases. A share uses those of the owner.
pub(super) fn documents_for_leases(context: &Context) -> Option<Arc<dyn Documents>> {
    let is_share = matches!(context.ownership.role(), ClusterRole::Share(_));
    (!is_share).then(|| context.storage.documents(Collection::State))
}

/// Whether this node consumes the replies that arrive at brokers. The owner reads them for its
/// shares, and passes them on.
pub(super) fn reads_replies(ownership: &Ownership) -> bool {
    !matches!(ownership.role(), ClusterRole::Share(_))
}

/// Builds the two parts that differ at a share. `locks` are the node's own, which a share does not
/// have.
pub(super) fn isolation_and_execution(
    (resources, leases): (&Arc<Resources>, &Arc<Leases>),
    locks: Option<Locks>,
    protocols: Protocols,
) -> (Arc<Isolation>, Arc<Execution>) {
    let runs = resources.runs();
    let ownership = runs.role().ownership();
    let own = || locks.expect("only a share has no locks");
    let steps = RunningSteps::new(resources);
    let (locks, share) = match ownership.role() {
        ClusterRole::Single | ClusterRole::Owner(_) => (NamedLocks::Here(own()), None),
        ClusterRole::Share(members) => {
            (NamedLocks::AtOwner(LocksAtOwner::start(runs, &steps, members.clone())), Some(members))
        }
    };
    let isolation = Isolation::new((resources, leases), (locks, steps), ownership.members());
    let isolation = Arc::new(isolation);
    let execution = Execution::new(resources, &isolation, protocols, share);
    (isolation, Arc::new(execution))
}

/// After a start: releases the locks of the transactions that are not among the `open` ones. Those
/// that hold an owner's locks are open at the shares, which sweep for themselves.
pub(super) fn release_ended<'a>(
    parts: &Lifecycle,
    partition: &mut Partition<Transaction>,
    open: impl Iterator<Item = &'a Arc<str>>,
) {
    if let ClusterRole::Single = parts.role.ownership().role() {
        parts.isolation.release_ended(partition, open);
    }
}

/// Starts the work with the other nodes that must not miss the first turn.
pub(super) fn connect(parts: &Lifecycle, partition: &mut Partition<Transaction>) {
    match parts.role.ownership().role() {
        ClusterRole::Single => {}
        ClusterRole::Owner(shares) => {
            parts.role.tasks().spawn(keep_polling(Arc::clone(&parts.isolation), shares.clone()));
        }
        ClusterRole::Share(members) => {
            use_owners_table(&parts.isolation, members);
            lanes::watch(&parts.execution, partition, members);
            parts.role.tasks().spawn(Arc::clone(&parts.execution).borrow_slots());
        }
    }
}

/// Starts the work with the other nodes that needs the claims.
pub(super) fn follow_others(parts: &Lifecycle) {
    let ownership = parts.role.ownership();
    let tasks = parts.role.tasks();
    if let Some(members) = ownership.members() {
        tasks.spawn(ended::watch(Arc::clone(&parts.recovery), members.clone()));
    }
    if let ClusterRole::Owner(_) = ownership.role() {
        tasks.spawn(loss::follow_held(Arc::clone(&parts.runs)));
    }
}

impl Lifecycle {
    /// Answers a share's request for the slots of limited steps. Only an owner has any to lend.
    pub(crate) async fn lend_slots(
        &self,
        report: BorrowSlots,
    ) -> Result<Vec<(SagaStep, u32)>, Problem> {
        match self.role.ownership().role() {
            ClusterRole::Owner(shares) => self.execution.lend_slots(shares, report).await,
            ClusterRole::Single | ClusterRole::Share(_) => Ok(Vec::new()),
        }
    }
}
