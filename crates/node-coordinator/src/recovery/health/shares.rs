//! Merges what the nodes of a spread cluster know about a resource. Each share (a node's part of
//! the cluster) has its own connections, so a resource can be down, or have branches in doubt, for
//! one share alone. The owner (leader) polls the shares when it lists or checks resources, so that
//! operators see the state of the whole cluster.

use std::time::Duration;

use handfast_node_base::platform::cluster::node_calls::Call;
use handfast_participants::{Finding, Level};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use crate::{
    recovery::{Recovery, strays},
    resources::Resource,
};

/// Most time for a share to answer. The view of a share that answers later is left out.
const WITHIN: Duration = Duration::from_secs(1);

/// Asks a share how it sees the resources.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ListResources {}

#[derive(Serialize, Deserialize)]
pub(crate) struct ResourceAtShare {
    resource: wire::Resource,
    /// The warning about transactions that others have prepared under this share's ids.
    strays: Option<String>,
}

impl Call for ListResources {
    const NAME: &'static str = "seen-resources";
    const MAY_REPEAT: bool = true;
    type Response = Vec<ResourceAtShare>;
}

/// Each resource as each share sees it, with the share's number, and whether no share is missing.
async fn seen_by_shares(recovery: &Recovery) -> (Vec<(u8, ResourceAtShare)>, bool) {
    let (by_share, is_whole) = recovery.role.poll_shares(ListResources {}, WITHIN).await;
    let each =
        by_share.into_iter().flat_map(|(share, all)| all.into_iter().map(move |one| (share, one)));
    (each.collect(), is_whole)
}

/// The findings about a resource that the owner reaches, but that the nodes cannot use together.
pub(super) async fn findings(recovery: &Recovery, resource: &Resource) -> Vec<Finding> {
    let mut found = Vec::from_iter(resource.too_few_connections());
    found.extend(resource.old_shard_warning().await);
    let mut has_strays = recovery.strays.finding(&resource.name).is_some();
    let (all, _) = seen_by_shares(recovery).await;
    for (share, seen) in all.into_iter().filter(|(_, seen)| seen.resource.name == resource.name) {
        if let Some(message) = seen.strays.filter(|_| !has_strays) {
            found.push(strays::warning(message));
            has_strays = true;
        }
        if seen.resource.health == wire::Health::Down && resource.down().is_none() {
            let fault = seen.resource.last_fault.unwrap_or_default();
            found.push(Finding {
                level: Level::Warning,
                code: "down_for_a_node",
                message: format!("the node with share {share} cannot use it: {fault}"),
                cure: "find that node with `handfast cluster status`, and check its settings \
                       and its connection to the resource"
                    .into(),
            });
        }
    }
    found
}

impl Recovery {
    /// Adds the calls and the branches in doubt of all shares to the views of the resources.
    pub(crate) async fn with_shares(&self, mut all: Vec<wire::Resource>) -> Vec<wire::Resource> {
        let (others, is_whole) = seen_by_shares(self).await;
        all.iter_mut().for_each(|own| own.stuck = own.stuck.filter(|_| is_whole));
        for (share, ResourceAtShare { resource: seen, .. }) in others {
            let Some(own) = all.iter_mut().find(|own| own.name == seen.name) else { continue };
            own.calls += seen.calls;
            own.stuck = own.stuck.zip(seen.stuck).map(|(own, more)| own + more);
            own.oldest_in_doubt_ms = own.oldest_in_doubt_ms.max(seen.oldest_in_doubt_ms);
            if seen.health == wire::Health::Down && own.health != wire::Health::Down {
                own.health = wire::Health::Down;
                own.last_fault = seen.last_fault.map(|fault| format!("at share {share}: {fault}"));
            }
        }
        all
    }

    pub(crate) fn seen_resources(&self) -> Vec<ResourceAtShare> {
        let strays = |name: &str| self.strays.finding(name).map(|finding| finding.message);
        let all = self.resources_now().into_iter();
        all.map(|resource| ResourceAtShare { strays: strays(&resource.name), resource }).collect()
    }
}
