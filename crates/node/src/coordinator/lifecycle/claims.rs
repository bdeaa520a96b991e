//! Claims the resources, and renews the claims. [`crate::ownership`] says what follows from them.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::future::join_all;

use crate::coordinator::{Inner, recovery::ended, resources::resource::Resource};

/// Claims resources, and goes on renewing the claims. Returns when this node may act: at once
/// if no other session has a claim; never if another node is at work.
pub(crate) async fn settle(inner: &Arc<Inner>, resources: &[Arc<Resource>]) {
    for resource in resources {
        resource.take_part(inner);
    }
    join_all(resources.iter().map(|resource| resource.claim())).await;
    let keepers = resources.iter().filter(|resource| resource.can.keeps_claims);
    inner.ownership.all_asked(keepers.count());
    for resource in resources {
        inner.tasks.spawn(keep(Arc::clone(inner), Arc::clone(resource)));
    }
    inner.ownership.until_active().await;
}

async fn keep(inner: Arc<Inner>, resource: Arc<Resource>) {
    while !inner.is_stopping() && !inner.ownership.is_fenced() {
        tokio::time::sleep(inner.ownership.pause(&resource.name)).await;
        if resource.claim().await.is_err() {
            // So the node knows that a resource is down before a call needs it.
            resource.suspect(&inner);
        }
        resource.take_part(&inner);
        ended::end_sessions(&inner, &resource, BTreeSet::new()).await;
    }
}
