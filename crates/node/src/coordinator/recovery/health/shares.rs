//! Adds what only the shares know about a resource to the owner's view and check.

use std::time::Duration;

use futures_util::future::join_all;
use handfast_participants::{Finding, Level};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::{
    coordinator::{Coordinator, Inner, recovery::strays, resources::resource::Resource},
    members::{Call, To},
};

/// Most time for a share to answer. What a silent one knows is left out.
const WITHIN: Duration = Duration::from_secs(1);

/// Asks a share how it sees the resources.
#[derive(Serialize, Deserialize)]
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
    type Answer = Vec<ResourceAtShare>;
}

/// Each resource as each share sees it, with the share's number. Empty but at their owner.
async fn seen_by_shares(inner: &Inner) -> Vec<(u8, ResourceAtShare)> {
    let Some(members) = inner.members().filter(|members| !members.is_share()) else {
        return Vec::new();
    };
    let (map, mut calls, mut all) = (members.spread.map(), Vec::new(), Vec::new());
    for share in &map.shares {
        calls.push(timeout(WITHIN, members.call(To::Share(share.epoch), ListResources {})));
    }
    for (share, answer) in map.shares.iter().zip(join_all(calls).await) {
        all.extend(answer.into_iter().flatten().flatten().map(|seen| (share.number, seen)));
    }
    all
}

/// What keeps the nodes from working together at a resource that the owner reaches.
pub(super) async fn findings(inner: &Inner, resource: &Resource) -> Vec<Finding> {
    let mut found = Vec::from_iter(resource.too_few_connections());
    found.extend(resource.old_shard().await);
    let mut has_strays = inner.strays.finding(&resource.name).is_some();
    let all = seen_by_shares(inner).await.into_iter();
    for (share, seen) in all.filter(|(_, seen)| seen.resource.name == resource.name) {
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

impl Coordinator {
    /// All resources, with the calls and the branches in doubt of all shares.
    pub(crate) async fn resources_of_all(&self) -> Vec<wire::Resource> {
        let (mut all, others) = tokio::join!(self.resources(), seen_by_shares(&self.inner));
        let has_answered = |number| others.iter().any(|(share, _)| *share == number);
        let is_whole = self.shares().map(|shares| shares.spread.map()).is_none_or(|map| {
            map.free().is_empty() && map.shares.iter().all(|share| has_answered(share.number))
        });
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
        let strays = |name: &str| self.inner.strays.finding(name).map(|finding| finding.message);
        let all = self.resources_now().into_iter();
        all.map(|resource| ResourceAtShare { strays: strays(&resource.name), resource }).collect()
    }
}
