//! Makes transactions under session leases visible to `isolation`, although the node has not heard
//! of them yet. A database may commit such a transaction by itself, so its decisions are blocked
//! while a cut (a consistent snapshot of several databases) opens, or the cut could show half of a
//! transaction. For deadlock detection, this file also finds which leased branch runs on a waiting
//! connection.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures_util::future::join_all;
use handfast_participants::{Party, Wait, leasing::HeldDecisions};
use tokio::sync::OwnedRwLockReadGuard;

use super::{Leases, lease::LeasedResource};

/// No database decides for the resources of a cut, until this is released or dropped.
pub(crate) struct DecisionsHeld {
    _no_new_leases: OwnedRwLockReadGuard<()>,
    held: Vec<Box<dyn HeldDecisions>>,
}

impl DecisionsHeld {
    /// Lets the databases decide again. Returns whether all of them were blocked for the whole
    /// time.
    pub(crate) async fn release(self) -> bool {
        let released = Vec::from_iter(self.held.into_iter().map(HeldDecisions::release));
        join_all(released).await.into_iter().all(|has_held| has_held)
    }
}

impl Leases {
    /// Blocks the decisions of the databases that may decide for a resource of a cut, and records
    /// the decisions that they have made. The remaining commits of those transactions then pass the
    /// gates, where the cut can wait for them. The error says why it failed.
    pub(crate) async fn hold_decisions(
        &self,
        is_in_cut: impl Fn(&str) -> bool,
    ) -> Result<DecisionsHeld, String> {
        let _no_new_leases = Arc::clone(&self.adding).read_owned().await;
        let mut leases = self.all();
        leases.retain(|lease| {
            let cleared = lease.cleared.lock();
            lease.resources.iter().any(|one| is_in_cut(&one.name) && !cleared.contains(&one.name))
        });
        let deciders = leases.iter().flat_map(|it| &it.resources).filter(|one| one.decides);
        // In one order, so that two cuts never wait for each other.
        let deciders: BTreeSet<&str> = deciders.map(|one| &*one.name).collect();
        let mut held = Vec::new();
        for decider in &deciders {
            let lock = self.lock_of(decider);
            let hold = self.ask(decider, |it| Some(it.participant.leasing()?.hold_decisions(lock)));
            held.push(hold.await?);
        }
        for decider in &deciders {
            self.read_marks_at(decider, &leases, None).await?;
            // If the marks of its oldest lease can be trusted, so can the others.
            let all = leases.iter().flat_map(|lease| &lease.resources);
            let oldest = all.filter(|one| one.decides).find(|one| one.name == *decider);
            let marks = oldest.map(LeasedResource::marks_place).unwrap_or_default();
            let doubt = self.ask(decider, |it| Some(it.participant.leasing()?.doubt_marks(marks)));
            if let Some(why) = doubt.await? {
                return Err(format!("resource `{decider}` may have decided a transaction: {why}"));
            }
        }
        Ok(DecisionsHeld { _no_new_leases, held })
    }

    /// Whether a resource that may decide is known to be down.
    pub(crate) fn has_decider_down(&self) -> bool {
        self.resources.values().any(|resource| resource.may_decide && resource.is_down())
    }

    /// Replaces connections in `waits` by the leased branches that run on them, for a resource that
    /// lists only connections.
    pub(crate) async fn name_branches(&self, resource: &str, waits: &mut Vec<Wait>) {
        let is_unnamed = |party: &Party| matches!(party, Party::Session(_));
        if !waits.iter().any(|wait| is_unnamed(&wait.waiter) || is_unnamed(&wait.holder)) {
            return;
        }
        let here = self.all().into_iter().filter(|lease| lease.resource_index(resource).is_some());
        let names: Vec<_> = here.flat_map(|lease| lease.unheard()).collect();
        if names.is_empty() {
            return;
        }
        let open = self.ask(resource, |it| Some(it.participant.leasing()?.open_branches(names)));
        let open = open.await.unwrap_or_default().all.into_iter();
        let branches: BTreeMap<_, _> =
            open.map(|it| (Party::Session(it.connection), Party::Branch(it.id))).collect();
        // Other nodes know these branches only by their connections.
        let mut links = BTreeSet::new();
        for wait in waits.iter_mut() {
            if let Some(branch) = branches.get(&wait.holder) {
                let connection = std::mem::replace(&mut wait.holder, branch.clone());
                links.insert(Wait { waiter: connection, holder: branch.clone() });
            }
            if let Some(branch) = branches.get(&wait.waiter) {
                wait.waiter = branch.clone();
            }
        }
        waits.extend(links);
    }
}
