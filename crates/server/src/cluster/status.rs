//! The cluster as this node sees it: for `/v1/cluster`, and as metrics.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use handfast_client::wire::{
    ClusterNode, ClusterStatus, NodeRole, NodeShare, StoreHealth, StorePrimary,
};
use handfast_postgres::{self as postgres, Holders, Member, NodeStatus, Status};
use prometheus_client::{
    encoding::text::encode_registry,
    metrics::{
        family::Family,
        gauge::{ConstGauge, Gauge},
    },
    registry::Registry,
};
use tokio::{task::spawn_blocking, time::timeout};

use super::{
    exposition::merged,
    peer::Peer,
    state::{ForwardTarget, State, is_store_fault},
};

/// People and monitoring ask most when the store hangs.
const STORE_WITHIN: Duration = Duration::from_secs(1);
/// How long the status waits for other nodes to say whether they can use the store.
const PEERS_WITHIN: Duration = Duration::from_millis(500);
/// How long the owner's own metrics may take. They may read from the store.
const NODE_WITHIN: Duration = Duration::from_secs(3);

impl State {
    /// Asks the store, and keeps its answer. Returns why there is none.
    async fn refresh(self: &Arc<Self>) -> Result<(), String> {
        let why_not = || self.why_no_store().unwrap_or_else(|| "no answer in time".into());
        let store = self.store.get().ok_or_else(why_not)?.clone();
        let asked = async {
            let (turn, state) =
                (Arc::clone(&self.contacts.status_request).lock_owned().await, Arc::clone(self));
            let ask = move || {
                let _turn = turn;
                store.status().map(|status| *state.contacts.last_status.lock() = Some(status))
            };
            spawn_blocking(ask).await.ok()
        };
        let answered = timeout(STORE_WITHIN, asked).await.ok().flatten().ok_or_else(why_not)?;
        answered.map_err(|error| error.to_string())
    }

    /// A store that answers is of no use if every append is refused, as after the promotion of a
    /// server that has no standby of its own.
    fn why_unwritable(&self) -> Option<String> {
        let last = self.contacts.last_status.lock();
        let health = &last.as_ref()?.health;
        if health.is_full {
            return Some("its disk is full. Free space there; nothing acknowledged is lost".into());
        }
        (self.needs_replication && health.synchronous_standby_names.is_empty()).then(|| {
            "`synchronous_standby_names` is empty, so nothing is written: give the primary a \
             synchronous standby"
                .into()
        })
    }

    /// Why the owner or a share cannot work with a store that answers. Only they know: a disk may
    /// have room for a heartbeat and none for their records, or a resource shows a later epoch.
    async fn why_not_working(&self) -> Option<String> {
        if let Some(fault) = self.store_fault() {
            return Some(fault.wire().detail.clone());
        }
        let table = self.routing.table.borrow().clone();
        let mut peers: Vec<_> = table.iter().flat_map(|it| it.peers.values().cloned()).collect();
        if let ForwardTarget::Elsewhere(owner) = &*self.routing.owner.borrow()
            && peers.iter().all(|share| share.member != owner.member)
        {
            peers.push(Arc::clone(owner));
        }
        join_all(peers.into_iter().map(store_fault_of)).await.into_iter().flatten().next()
    }

    /// Whether another node is alive. The error says why the store cannot tell.
    pub async fn has_other(self: &Arc<Self>) -> Result<bool, String> {
        self.refresh().await?;
        let is_other = |node: &NodeStatus| node.member != self.me && role(node) != NodeRole::Dead;
        Ok(self.contacts.last_status.lock().iter().flat_map(|status| &status.nodes).any(is_other))
    }

    /// How many nodes are alive; `None` if the store cannot tell.
    pub async fn living_nodes(self: &Arc<Self>) -> Option<usize> {
        Some(self.living_members().await.ok()?.len())
    }

    /// The error says why the store cannot tell.
    pub async fn living_members(self: &Arc<Self>) -> Result<Vec<Member>, String> {
        self.refresh().await?;
        let last = self.contacts.last_status.lock();
        let nodes = last.iter().flat_map(|status| &status.nodes);
        Ok(nodes.filter(|it| role(it) != NodeRole::Dead).map(|it| it.member.clone()).collect())
    }

    pub async fn status(self: &Arc<Self>) -> ClusterStatus {
        let (refreshed, fault) = tokio::join!(self.refresh(), self.why_not_working());
        self.last_known(refreshed.err().or_else(|| self.why_unwritable()).or(fault))
    }

    /// As [`State::status`], without asking other nodes: each has metrics of its own.
    async fn own_status(self: &Arc<Self>) -> ClusterStatus {
        let error = self.refresh().await.err().or_else(|| self.why_unwritable());
        self.last_known(error)
    }

    /// `error` says why the store is of no use.
    fn last_known(&self, error: Option<String>) -> ClusterStatus {
        let mut health = StoreHealth::default();
        health.error = error;
        health.is_up = health.error.is_none();
        let mut status = ClusterStatus::default();
        status.node.clone_from(&self.me.name);
        status.cluster = self.store.get().map(|store| store.cluster().to_string());
        status.epoch = Some(self.routing.epoch.load(Relaxed));
        status.owner = match &*self.routing.owner.borrow() {
            ForwardTarget::Here(..) | ForwardTarget::Opening => Some(self.me.name.clone()),
            ForwardTarget::Elsewhere(owner) => Some(owner.member.name.clone()),
            ForwardTarget::Vacant | ForwardTarget::Closed => None,
        };
        if let Some(last) = &*self.contacts.last_status.lock() {
            // Either may be the newer one.
            if health.is_up && Some(last.epoch) >= status.epoch {
                status.epoch = Some(last.epoch);
                status.owner = last.owner.as_ref().map(|owner| owner.name.clone());
            }
            let holders = last.holders.as_deref();
            status.nodes = last.nodes.iter().map(|known| node(known, holders)).collect();
            status.free_blocks = holders.map(|holders| holders.map.free().len() as u32);
            health.primary = Some(primary(last));
        }
        if self.node().is_some() && status.owner.as_ref() == Some(&self.me.name) {
            status.role = NodeRole::Owner;
        }
        status.store = Some(health);
        status
    }

    /// The metrics of the cluster, of this node's share, and at the owner those of the node.
    pub async fn metrics(self: &Arc<Self>) -> String {
        let of_node = async { timeout(NODE_WITHIN, self.node()?.metrics()).await.ok() };
        let of_share = async { timeout(NODE_WITHIN, self.share()?.metrics()).await.ok() };
        let (status, of_node, of_share) = tokio::join!(self.own_status(), of_node, of_share);
        let mut registry = Registry::with_prefix("handfast");
        let help = "Times that this node has become the owner";
        registry.register("cluster_takeovers", help, self.takeovers.clone());
        let help = "Requests that this node has sent to another one; each attempt counts";
        registry.register("cluster_forwarded", help, self.forwarded.clone());
        if self.is_spread() {
            let help = "Calls that this node has made to other nodes; each attempt counts";
            registry.register("cluster_calls", help, self.calls.clone());
        }
        register(&status, self.has_replicated_storage, &mut registry);
        if of_node.is_none() {
            self.reloader.last().register(&mut registry);
        }
        let mut text = String::new();
        encode_registry(&mut text, &registry).expect("a string takes all");
        text += of_node.as_deref().unwrap_or("# EOF\n");
        of_share.map(|of_share| merged(&text, &of_share)).unwrap_or(text)
    }
}

async fn store_fault_of(peer: Arc<Peer>) -> Option<String> {
    let problem = timeout(PEERS_WITHIN, peer.why_not_ready()).await.ok()??;
    is_store_fault(&problem.code).then(|| peer.describe(&problem.detail))
}

fn register(status: &ClusterStatus, has_replicated_storage: bool, registry: &mut Registry) {
    let store = status.store.as_ref().filter(|store| store.is_up);
    let mut gauge = |name, help, value: u32| registry.register(name, help, ConstGauge::new(value));
    gauge("cluster_owner", "1 if this node is the owner", (status.role == NodeRole::Owner).into());
    gauge("cluster_epoch", "The newest epoch that this node knows", status.epoch.unwrap_or(0));
    gauge(
        "store_up",
        "1 if the store answers, and is replicated as required",
        store.is_some().into(),
    );
    if let Some(free) = status.free_blocks.filter(|_| store.is_some()) {
        let own = status.nodes.iter().find(|node| node.name == status.node);
        let held = own.and_then(|own| own.share.as_ref()).map_or(0, |share| share.blocks);
        gauge("cluster_blocks", "Blocks of transactions and keys that this node holds", held);
        gauge("cluster_free_blocks", "Blocks of transactions and keys that no node holds", free);
    }
    let Some(primary) = store.and_then(|store| store.primary.as_ref()) else { return };
    gauge("store_read_only", "1 if the store refuses to write", primary.is_read_only.into());
    // PostgreSQL cannot count the copies of its storage, and a zero would raise a false alert.
    if !has_replicated_storage || !primary.synchronous_standby_names.is_empty() {
        gauge("store_standbys", "Servers that replicate the store", primary.standbys);
        if let Some(count) = primary.synchronous_standbys {
            gauge("store_synchronous_standbys", "Servers that confirm each commit", count);
        }
    }
    let latency = ConstGauge::new(primary.latency_ms / 1e3);
    registry.register("store_latency_seconds", "The time that the store took to answer", latency);
    let nodes = Family::<[(&str, &str); 1], Gauge>::default();
    for role in [NodeRole::Owner, NodeRole::Standby, NodeRole::Dead] {
        let count = status.nodes.iter().filter(|node| node.role == role).count();
        nodes.get_or_create(&[("role", role.name())]).set(count as i64);
    }
    registry.register("cluster_nodes", "The nodes that the store knows", nodes);
}

fn role(node: &NodeStatus) -> NodeRole {
    match node.role {
        postgres::NodeRole::Owner => NodeRole::Owner,
        postgres::NodeRole::Standby => NodeRole::Standby,
        _ => NodeRole::Dead,
    }
}

fn node(known: &NodeStatus, holders: Option<&Holders>) -> ClusterNode {
    let mut node = ClusterNode::default();
    node.name.clone_from(&known.member.name);
    node.address.clone_from(&known.member.address);
    node.version.clone_from(&known.member.version);
    node.role = role(known);
    node.format_max = known.format_max;
    node.silent_ms = u64::try_from(known.silent_for.as_millis()).unwrap_or(u64::MAX);
    node.share = holders.and_then(|holders| share(&known.member, holders));
    node
}

/// A node that was restarted has two shares for a moment; this is the newer one.
fn share(member: &Member, holders: &Holders) -> Option<NodeShare> {
    let is_its = |epoch| holders.members.get(&epoch).is_some_and(|it| it.name == member.name);
    let all = holders.map.shares.iter().filter(|share| is_its(share.epoch));
    let (held, mut share) = (all.max_by_key(|share| share.epoch)?, NodeShare::default());
    (share.number, share.epoch, share.is_leaving) = (held.number, held.epoch, held.is_leaving);
    share.blocks = held.blocks.len() as u32;
    Some(share)
}

fn primary(status: &Status) -> StorePrimary {
    let (mut primary, health) = (StorePrimary::default(), &status.health);
    primary.address.clone_from(&health.primary);
    primary.version.clone_from(&health.version);
    primary.is_read_only = health.is_read_only;
    primary.latency_ms = health.latency.as_micros() as f64 / 1e3;
    primary.standbys = health.standbys;
    primary.synchronous_standbys = health.synchronous_standbys;
    primary.synchronous_standby_names.clone_from(&health.synchronous_standby_names);
    primary.format = status.format;
    primary.format_readable = status.format_readable;
    primary
}
