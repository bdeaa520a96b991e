//! What a node knows of its cluster, and shares with its requests.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::Router;
use handfast_node::{Config, Node};
use handfast_postgres::{Member, Status, Store, StoreSettings};
use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, family::Family};
use rustls::ClientConfig;
use tokio::sync::{Notify, watch};

use super::{contact::Contact, owner::Owner};
use crate::reload::Reloader;

/// The time that a standby gets to start, after it may take over.
const START_WITHIN: Duration = Duration::from_millis(3_500);

/// Where requests go.
#[derive(Clone)]
pub(super) enum Seat {
    /// No owner is known.
    Vacant,
    /// This node has taken over, and reads its state.
    Opening,
    /// This node is the owner. The router has no door: it is for requests that have passed one.
    Here(Node, Router),
    Elsewhere(Arc<Owner>),
    /// This node has ended, and waits for no owner.
    Closed,
}

pub(super) struct State {
    pub me: Member,
    /// That of the start, for the settings that no reload changes.
    pub config: Arc<Config>,
    pub reloader: Reloader,
    pub takeover_after: Duration,
    pub needs_replication: bool,
    /// For other nodes.
    pub tls: ClientConfig,
    pub store: OnceLock<Store>,
    pub seat: watch::Sender<Seat>,
    /// The newest epoch that was seen.
    pub epoch: AtomicU32,
    /// The newest epoch whose owner was asked to hand over.
    pub ending_epoch: watch::Sender<u32>,
    pub is_leaving: watch::Sender<bool>,
    pub ends_connections: watch::Sender<bool>,
    /// Tells the watch that requests wait for an owner.
    pub hurry: Notify,
    pub store_contact: Mutex<Contact>,
    pub owner_contact: Arc<Mutex<Contact>>,
    /// Held while the store is asked for its status, so that a store that hangs takes one thread.
    pub asking: Arc<tokio::sync::Mutex<()>>,
    pub last_status: Mutex<Option<Status>>,
    pub takeovers: Counter,
    pub forwarded: Family<[(&'static str, &'static str); 1], Counter>,
}

impl State {
    pub fn new(me: Member, reloader: Reloader, store: &StoreSettings, tls: ClientConfig) -> Self {
        // The first requests wait for the first connection.
        let mut store_contact = Contact::default();
        store_contact.succeed();
        Self {
            me,
            config: reloader.config(),
            reloader,
            takeover_after: store.takeover_after,
            needs_replication: !store.accept_unreplicated,
            tls,
            store: OnceLock::new(),
            seat: watch::Sender::new(Seat::Vacant),
            epoch: AtomicU32::new(0),
            ending_epoch: watch::Sender::new(0),
            is_leaving: watch::Sender::new(false),
            ends_connections: watch::Sender::new(false),
            hurry: Notify::new(),
            store_contact: Mutex::new(store_contact),
            owner_contact: Arc::default(),
            asking: Arc::default(),
            last_status: Mutex::new(None),
            takeovers: Counter::default(),
            forwarded: Family::default(),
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
        match &*self.seat.borrow() {
            Seat::Here(node, _) => Some(node.clone()),
            _ => None,
        }
    }

    pub fn is_forwarding(&self) -> bool {
        matches!(*self.seat.borrow(), Seat::Elsewhere(_))
    }

    /// Why the store is of no use to this node now; `None` if it is.
    pub fn why_no_store(&self) -> Option<String> {
        let node = match &*self.seat.borrow() {
            Seat::Here(node, _) => Some(node.clone()),
            // Nothing watches the store meanwhile.
            Seat::Opening => return None,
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
                let contact = self.store_contact.lock();
                contact.lost(if contact.has_fault() {
                    self.takeover_after
                } else {
                    self.patience()
                })
            }
        }
    }

    /// Why no owner was reached for as long as a request waits; `None` if one was.
    pub fn why_no_owner(&self) -> Option<String> {
        self.owner_contact.lock().lost(self.patience())
    }

    pub fn is_handing_over(&self) -> bool {
        *self.is_leaving.borrow() || *self.ending_epoch.borrow() >= self.epoch.load(Relaxed)
    }

    /// Tells the node to hand over and end.
    pub fn leave(&self) {
        self.is_leaving.send_replace(true);
    }

    /// Returns when the node must end.
    pub async fn leaving(&self) {
        // It fails only without a sender, and `self` has one.
        let _ = self.is_leaving.subscribe().wait_for(|is_leaving| *is_leaving).await;
    }

    /// From now on, each answer is the last one of its connection.
    pub fn end_connections(&self) {
        self.ends_connections.send_replace(true);
    }

    pub fn ends_connections(&self) -> bool {
        *self.ends_connections.borrow()
    }

    /// Refuses the requests that wait, and all later ones.
    pub fn close(&self) {
        self.seat.send_replace(Seat::Closed);
    }
}
