//! Starts the work that follows each scan of a resource: reconciliation if its server has changed,
//! a health check, and the pruning of old marks. In a spread cluster every node scans, but this
//! work is needed only once. So a share only reports a changed server, and leaves the rest to the
//! owner (leader). The search for orphans calls this.

use std::sync::Arc;

use handfast_node_base::platform::cluster::ownership::ClusterRole;
use handfast_node_features::events::{EVENTS, EventStore};
use handfast_participants::InDoubt;

use super::{
    Recovery,
    health::{self, steps},
    reconcile::{
        self,
        shares::{ServerChanged, report},
    },
};
use crate::resources::Resource;

pub(super) async fn after_scan(
    recovery: &Arc<Recovery>,
    resource: &Arc<Resource>,
    found: &InDoubt,
) {
    let changed = changed_server(recovery, resource, found);
    let is_check_due = recovery.health.searched(&resource.name, found);
    let tasks = recovery.role.tasks();
    let shares = match recovery.role.ownership().role() {
        ClusterRole::Single => None,
        ClusterRole::Owner(shares) => Some(shares.clone()),
        ClusterRole::Share(members) => {
            if let Some(changed) = changed {
                tasks.spawn(report(Arc::clone(recovery), members.clone(), changed));
            }
            return;
        }
    };
    if let Some(changed) = changed {
        tasks.spawn(reconcile::after_change(Arc::clone(recovery), changed));
    }
    if recovery.servers.follows_runs(&resource.name) {
        tasks.spawn(reconcile::compare_followed(Arc::clone(recovery), Arc::clone(resource)));
    }
    if is_check_due {
        let recovery = Arc::clone(recovery);
        let resource = Arc::clone(resource);
        tasks.spawn(async move { drop(health::check(&recovery, &resource).await) });
    }
    if resource.can.takes_sql_steps && recovery.health.is_pruning_due(&resource.name) {
        tasks.spawn(steps::prune(Arc::clone(recovery), Arc::clone(resource), shares));
    }
    recovery.other_clusters.searched(recovery, resource, found).await;
}

/// The change, if another server answers than before and its data are not being compared yet.
fn changed_server(
    recovery: &Recovery,
    resource: &Resource,
    found: &InDoubt,
) -> Option<ServerChanged> {
    // The event store can be replaced only between two starts.
    let is_own = resource.participant.capabilities() == EventStore::CAPABILITIES;
    let own = (is_own && resource.name == EVENTS).then_some("this start");
    let server = found.server.as_deref().or(own)?;
    let seen_at_ms = recovery.servers.changed(&resource.name, server)?;
    Some(ServerChanged { resource: resource.name.clone(), server: server.into(), seen_at_ms })
}
