//! Claims the resources, and keeps renewing the claims. A claim is a lock at a database that keeps
//! out a second node with the same cluster name, which could otherwise roll back this node's
//! branches as orphans. The start and the addition of a resource wait here before they use it.
//! `Ownership` decides from the results whether this node may act.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::future::join_all;

use super::Lifecycle;
use crate::{recovery::ended, resources::Resource};

/// Claims resources, and goes on renewing the claims. Returns when this node may act: at once
/// if no other session has a claim; never if another node is at work.
pub(crate) async fn settle(lifecycle: &Arc<Lifecycle>, resources: &[Arc<Resource>]) {
    for resource in resources {
        lifecycle.execution.apply_node_quota(resource);
    }
    join_all(resources.iter().map(|resource| resource.claim())).await;
    let keepers = resources.iter().filter(|resource| resource.can.keeps_claims);
    lifecycle.role.ownership().all_asked(keepers.count());
    for resource in resources {
        lifecycle.role.tasks().spawn(keep(Arc::clone(lifecycle), Arc::clone(resource)));
    }
    lifecycle.role.ownership().until_active().await;
}

async fn keep(lifecycle: Arc<Lifecycle>, resource: Arc<Resource>) {
    while !lifecycle.role.is_stopping() && !lifecycle.role.ownership().is_fenced() {
        tokio::time::sleep(lifecycle.role.ownership().pause(&resource.name)).await;
        if resource.claim().await.is_err() {
            // So the node knows that a resource is down before a call needs it.
            resource.start_probe();
        }
        lifecycle.execution.apply_node_quota(&resource);
        ended::end_sessions(&lifecycle.recovery, &resource, BTreeSet::new()).await;
    }
}
