//! What a node knows of its cluster, and shares with its requests.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::Router;
use futures_util::FutureExt as _;
use handfast_node::{Config, Node, Share, keys::KeyBlocks, members::To};
use handfast_postgres::{Member, Status, Store, StoreSettings};
use parking_lot::{Mutex, RwLock};
use prometheus_client::metrics::{counter::Counter, family::Family};
use rustls::ClientConfig;
use tokio::sync::{Notify, watch};

use super::{calls::Token, commands::Spreading, contact::Contact, holders::Table, peer::Peer};
use crate::{
    api::Part,
    http::{Problem, codes},
    reload::Reloader,
};

/// The time that a standby gets to start, after it may take over.
const START_WITHIN: Duration = Duration::from_millis(3_500);

/// How much longer than `limits.wait_ms_max` another node may take for an answer.
const ANSWER_SLACK: Duration = Duration::from_secs(60);

type ByResult = Family<[(&'static str, &'static str); 1], Counter>;

/// Where the requests for the owner, or for a share, go.
#[derive(Clone, Default)]
pub(super) enum ForwardTarget {
    /// No node is known to do that work.
    #[default]
    Vacant,
    /// This node has taken over, and reads its state.
    Opening,
    /// This node does it. The router has no door: it is for requests that have passed one.
    Here(Part, Router),
    Elsewhere(Arc<Peer>),
    /// This node has ended, or the one share that was meant has.
    Closed,
}

/// What a node knows of its cluster. Its requests and its background tasks share one.
pub(super) struct State {
    pub me: Member,
    /// The configuration at the start, for the settings that no reload changes.
    pub config: Arc<Config>,
    pub reloader: Reloader,
    pub takeover_after: Duration,
    pub needs_replication: bool,
    pub has_replicated_storage: bool,
    /// For connections to other nodes.
    pub tls: ClientConfig,
    pub store: OnceLock<Store>,
    pub routing: Routing,
    pub shutdown: Shutdown,
    pub contacts: Contacts,
    pub takeovers: Counter,
    pub forwarded: ByResult,
    pub calls: ByResult,
}

/// Which node serves which request.
#[derive(Default)]
pub(super) struct Routing {
    /// Where the requests for the owner go.
    pub owner: watch::Sender<ForwardTarget>,
    /// The epoch of this node's last share, and where its requests go.
    share: RwLock<(u32, ForwardTarget)>,
    /// The holder of each block. It is `None` unless the cluster is spread.
    pub table: watch::Sender<Option<Arc<Table>>>,
    /// Wakes the waiting requests when a target or the table has changed.
    pub changed: Notify,
    /// Authenticates calls between nodes. It is set before the first table.
    pub token: OnceLock<Token>,
    pub key_blocks: OnceLock<KeyBlocks>,
    pub spreading: Mutex<Option<Spreading>>,
    /// The newest epoch that was seen.
    pub epoch: AtomicU32,
    /// The newest epoch whose owner was asked to hand over.
    pub ending_epoch: watch::Sender<u32>,
    /// Tells the task that watches the store that requests wait for an owner.
    pub owner_wanted: Notify,
}

/// How far the node has come with stopping, in the order of the steps.
#[derive(Default)]
pub(super) struct Shutdown {
    /// The node must end. Its share goes first, because its transactions may need the owner.
    pub is_stopping: watch::Sender<bool>,
    /// The node has no share any more, so it ends as the owner or a standby.
    pub is_leaving: watch::Sender<bool>,
    /// Each response is the last one of its connection.
    pub ends_connections: watch::Sender<bool>,
}

/// Whether the store and the owner can be reached, and what the store last reported.
#[derive(Default)]
pub(super) struct Contacts {
    pub store: Mutex<Contact>,
    pub owner: Arc<Mutex<Contact>>,
    /// Held while the store is asked for its status, so that a store that hangs takes one thread.
    pub status_request: Arc<tokio::sync::Mutex<()>>,
    pub last_status: Mutex<Option<Status>>,
}

impl State {
    pub fn new(me: Member, reloader: Reloader, store: &StoreSettings, tls: ClientConfig) -> Self {
        // The first requests wait for the first connection.
        let contacts = Contacts::default();
        contacts.store.lock().succeed();
        Self {
            me,
            config: reloader.config(),
            reloader,
            takeover_after: store.takeover_after,
            needs_replication: !store.accept_unreplicated,
            has_replicated_storage: store.has_replicated_storage,
            tls,
            store: OnceLock::new(),
            routing: Routing::default(),
            shutdown: Shutdown::default(),
            contacts,
            takeovers: Counter::default(),
            forwarded: Family::default(),
            calls: Family::default(),
        }
    }

    /// How long running requests may take when a node stops.
    pub fn grace(&self) -> Duration {
        Duration::from_millis(self.config.stop_grace_ms)
    }

    /// How long a request waits for an owner.
    pub fn patience(&self) -> Duration {
        self.takeover_after + START_WITHIN
    }

    /// The open node, while this one is the owner.
    pub fn node(&self) -> Option<Node> {
        match &*self.routing.owner.borrow() {
            ForwardTarget::Here(Part::Node(node), _) => Some(node.clone()),
            _ => None,
        }
    }

    /// This node's share, while it is open.
    pub fn share(&self) -> Option<Share> {
        match &*self.routing.share.read() {
            (_, ForwardTarget::Here(Part::Share(share), _)) => Some(share.clone()),
            _ => None,
        }
    }

    pub fn is_spread(&self) -> bool {
        self.routing.table.borrow().is_some()
    }

    /// How long another node may take for an answer.
    pub fn answer_within(&self) -> Duration {
        Duration::from_millis(self.config.limits.wait_ms_max) + ANSWER_SLACK
    }

    /// Changes where the requests for the owner go, and returns where they went.
    pub fn set_owner_target(&self, target: ForwardTarget) -> ForwardTarget {
        let old = self.routing.owner.send_replace(target);
        self.routing.changed.notify_waiters();
        old
    }

    pub fn set_share_target(&self, epoch: u32, target: ForwardTarget) {
        *self.routing.share.write() = (epoch, target);
        self.routing.changed.notify_waiters();
        self.routing.owner_wanted.notify_one();
    }

    /// Where a request or a call goes now.
    pub fn target_for(&self, to: To) -> ForwardTarget {
        let table = match to {
            To::Owner => return self.routing.owner.borrow().clone(),
            _ if matches!(*self.routing.owner.borrow(), ForwardTarget::Closed) => {
                return ForwardTarget::Closed;
            }
            _ => self.routing.table.borrow().clone(),
        };
        let Some(table) = table else { return ForwardTarget::Vacant };
        let map = &table.holders.map;
        let share = match to {
            To::Holder(block) => map.holder(block),
            _ => map.shares.iter().find(|share| to == To::Share(share.epoch)),
        };
        match (share.map(|share| share.epoch), to) {
            (Some(epoch), _) => match table.peers.get(&epoch) {
                Some(peer) => ForwardTarget::Elsewhere(Arc::clone(peer)),
                None => self.local_target(To::Share(epoch)),
            },
            (None, To::Share(epoch)) if epoch <= map.last_epoch => ForwardTarget::Closed,
            (None, _) => ForwardTarget::Vacant,
        }
    }

    /// The part of this node that another node means.
    pub fn local_target(&self, to: To) -> ForwardTarget {
        match (to, &*self.routing.share.read()) {
            (To::Owner, _) => self.routing.owner.borrow().clone(),
            (To::Share(meant), (epoch, _)) if meant != *epoch => ForwardTarget::Vacant,
            (_, (_, target)) => target.clone(),
        }
    }

    pub fn is_forwarding(&self) -> bool {
        matches!(*self.routing.owner.borrow(), ForwardTarget::Elsewhere(_))
    }

    /// Why the store is of no use to this node now; `None` if it is.
    pub fn why_no_store(&self) -> Option<String> {
        let node = match &*self.routing.owner.borrow() {
            ForwardTarget::Here(Part::Node(node), _) => Some(node.clone()),
            // Nothing watches the store meanwhile.
            ForwardTarget::Opening => return None,
            _ => None,
        };
        match node {
            // A storage that was handed over is closed, which says nothing about the store.
            Some(_) if self.is_handing_over() => None,
            Some(node) => match node.storage().availability() {
                Ok(()) | Err(handfast_log::LogError::Deposed { .. }) => None,
                Err(error) => Some(error.to_string()),
            },
            None => {
                // Silence without a fault may be a take-over that is still at work.
                let contact = self.contacts.store.lock();
                contact.lost(if contact.has_fault() {
                    self.takeover_after
                } else {
                    self.patience()
                })
            }
        }
    }

    /// The refusal of this node's owner or share, if that must not act.
    pub fn fenced(&self) -> Option<Problem> {
        self.refusals().find(|problem| problem.wire().code == codes::NOT_ALONE.name)
    }

    /// The same, or why one of them cannot write to the store.
    pub fn store_fault(&self) -> Option<Problem> {
        self.refusals().find(|problem| is_store_fault(&problem.wire().code))
    }

    fn refusals(&self) -> impl Iterator<Item = Problem> {
        let of_owner = self.node().map(|node| node.coordinator().clone());
        let of_share = self.share().map(|share| share.coordinator().clone());
        let parts = of_owner.into_iter().chain(of_share);
        parts.filter_map(|part| part.ownership().check().now_or_never()?.err())
    }

    /// Why no owner was reached for as long as a request waits; `None` if one was.
    pub fn why_no_owner(&self) -> Option<String> {
        self.contacts.owner.lock().lost(self.patience())
    }

    pub fn is_handing_over(&self) -> bool {
        *self.shutdown.is_leaving.borrow()
            || *self.routing.ending_epoch.borrow() >= self.routing.epoch.load(Relaxed)
    }

    /// Tells the node to hand over and end.
    pub fn stop(&self) {
        self.shutdown.is_stopping.send_replace(true);
    }

    /// Returns when the node must end.
    pub async fn stopping(&self) {
        // It fails only without a sender, and `self` has one.
        let _ = self.shutdown.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }

    /// Notes that the node has had its last share.
    pub fn leave(&self) {
        self.stop();
        self.shutdown.is_leaving.send_replace(true);
    }

    /// Returns when the node has had its last share.
    pub async fn leaving(&self) {
        let _ = self.shutdown.is_leaving.subscribe().wait_for(|is_leaving| *is_leaving).await;
    }

    /// From now on, each answer is the last one of its connection.
    pub fn end_connections(&self) {
        self.shutdown.ends_connections.send_replace(true);
    }

    pub fn ends_connections(&self) -> bool {
        *self.shutdown.ends_connections.borrow()
    }

    /// Refuses the requests that wait, and all later ones.
    pub fn close(&self) {
        self.set_owner_target(ForwardTarget::Closed);
    }
}

/// Whether a refusal with this code says that a node cannot work with its store.
pub(super) fn is_store_fault(code: &str) -> bool {
    [codes::STORE_UNAVAILABLE.name, codes::NOT_ALONE.name].contains(&code)
}
