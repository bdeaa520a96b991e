//! The life of a node in a cluster: connect, stand by, take over, hand over, leave.

use std::{
    future::pending,
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use handfast_log::LogError;
use handfast_node::{Node, StartError};
use handfast_postgres::{Observation, Owned, Store, StoreSettings, WATCH_EVERY};
use handfast_storage::{OpenError, Storage};
use parking_lot::Mutex;
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::{
    ClusterError,
    calls::{Calls, Token},
    peer::Peer,
    routes, share,
    state::{ForwardTarget, State},
};
use crate::{
    api::{self, Part},
    http::{
        auth::Auth,
        door::{App, Door, Switch},
        room::Room,
    },
};

/// The time between two attempts to reach a store that is down at the start.
const CONNECT_EVERY: Duration = Duration::from_millis(500);
/// The time between two looks at the store while requests wait for an owner.
const HURRIED: Duration = Duration::from_millis(20);
/// How long a node that ends waits for the store to note that.
const LEAVE_WITHIN: Duration = Duration::from_secs(1);

pub(super) struct Life {
    state: Arc<State>,
    door: Door,
    standby: App,
    switch: Switch,
    /// How long the owner had been silent at the last look.
    silence: Mutex<Duration>,
}

impl Life {
    pub fn new(state: Arc<State>) -> Self {
        let config = &state.config;
        let door = api::door(config, Auth::of(config), Room::in_cluster(config));
        let door = door.with_tokens(state.reloader.tokens());
        let standby = routes::of_standby(&state, door.clone());
        let switch = Switch::new(&standby);
        Self { state, door, standby, switch, silence: Mutex::default() }
    }

    /// The API, which changes with the node's role.
    pub fn app(&self) -> App {
        self.switch.app()
    }

    /// Returns when the node must end, and nobody needs its port any more.
    pub async fn run(&self, settings: StoreSettings) -> Result<(), ClusterError> {
        let store = tokio::select! {
            store = self.connect(settings) => store.inspect_err(|_| self.state.close())?,
            () = self.state.stopping() => {
                self.state.close();
                return Ok(());
            }
        };
        let turns = async {
            let ended = self.take_turns(&store).await;
            if ended.is_err() {
                self.state.stop();
                self.following(self.state.leaving()).await;
            }
            ended
        };
        let shares = async {
            let ended = share::run(&self.state, &store).await;
            self.state.leave();
            ended
        };
        let (turns, shares) = tokio::join!(turns, shares);
        let ended = turns.and(shares);
        leave(&store).await;
        if ended.is_ok() {
            let _ = timeout(self.state.patience(), self.until_succeeded(&store)).await;
        }
        if ended.is_err() || !self.state.is_forwarding() {
            self.state.close();
        }
        ended
    }

    async fn connect(&self, settings: StoreSettings) -> Result<Store, ClusterError> {
        loop {
            let (settings, me) = (settings.clone(), self.state.me.clone());
            let joined = blocking(move || {
                let store = Store::connect(settings)?;
                let secret = store.node_secret()?;
                store.join(me).map(|()| (store, secret))
            });
            if let Some((store, secret)) = self.noted(joined.await)? {
                let auth = self.state.reloader.tokens().now();
                auth.share_sessions(secret);
                auth.ended_logins().keep_in(store.clone());
                tracing::info!(cluster = %store.cluster(), store = store.location(), "connected");
                return Ok(self.state.store.get_or_init(|| store).clone());
            }
            sleep(CONNECT_EVERY).await;
        }
    }

    async fn take_turns(&self, store: &Store) -> Result<(), ClusterError> {
        loop {
            let seen = tokio::select! {
                biased;
                () = self.state.leaving() => return Ok(()),
                seen = self.until_vacant(store) => seen?,
            };
            // Never dropped, since a node that has taken over must also release. `leave` ends its
            // wait for the store.
            let interrupt = async {
                self.state.leaving().await;
                leave(store).await;
                pending().await
            };
            let taken = tokio::select! {
                taken = call(store, move |store| store.take_over(&seen)) => taken,
                never = interrupt => never,
            };
            match self.noted(taken)?.flatten() {
                Some(owned) => self.own(store, owned).await?,
                None => sleep(HURRIED).await,
            }
        }
    }

    async fn until_vacant(&self, store: &Store) -> Result<Observation, LogError> {
        loop {
            match self.look(store).await? {
                Some(seen) if seen.may_take_over => return Ok(seen),
                _ => self.pause().await,
            }
        }
    }

    /// Waits until another node is the owner, if there is one that can be.
    async fn until_succeeded(&self, store: &Store) {
        while !self.state.is_forwarding() && self.state.has_other().await == Ok(true) {
            if self.look(store).await.is_err() {
                return;
            }
            sleep(HURRIED).await;
        }
    }

    /// Awaits `work`, and keeps track of the owner meanwhile.
    pub async fn following<T>(&self, work: impl Future<Output = T>) -> T {
        let follow = async {
            while let Some(store) = self.state.store.get()
                && !matches!(*self.state.routing.owner.borrow(), ForwardTarget::Closed)
                && self.look(store).await.is_ok()
            {
                self.pause().await;
            }
            pending().await
        };
        tokio::select! { done = work => done, never = follow => never }
    }

    /// Awaits the owner's `work`, and keeps track of the shares meanwhile. If the store cannot be
    /// used any more, the owner learns that by itself.
    async fn following_shares<T>(&self, store: &Store, work: impl Future<Output = T>) -> T {
        let follow = async {
            while self.state.is_spread() {
                let _ = self.watch(store).await;
                self.pause().await;
            }
            pending().await
        };
        tokio::select! { done = work => done, never = follow => never }
    }

    /// Asks the store who does what. Follows the shares, and ends those that are silent.
    async fn watch(&self, store: &Store) -> Result<Observation, LogError> {
        let seen = call(store, Store::watch).await?;
        let Some(holders) = &seen.holders else { return Ok(seen) };
        if self.state.routing.token.get().is_none() {
            let secret = call(store, Store::node_secret).await?;
            self.state.routing.token.get_or_init(|| Token::new(secret));
        }
        self.state.follow(holders);
        for silent in seen.silent.iter().cloned() {
            let epoch = silent.epoch;
            if call(store, move |store| store.end_share(&silent)).await? {
                let node = holders.members.get(&epoch).map(|member| &*member.name);
                tracing::warn!(node, epoch, "a silent share is ended; the others take its blocks");
                self.state.routing.owner_wanted.notify_one();
            }
        }
        Ok(seen)
    }

    async fn pause(&self) {
        sleep(HURRIED).await;
        let _ = timeout(
            WATCH_EVERY.saturating_sub(HURRIED),
            self.state.routing.owner_wanted.notified(),
        )
        .await;
    }

    /// Asks the store who the owner is, and sends requests there. `None` if the store is down.
    async fn look(&self, store: &Store) -> Result<Option<Observation>, LogError> {
        let seen = self.watch(store).await;
        let blind_for = self.state.contacts.store.lock().silent_for();
        let Some(seen) = self.noted(seen)? else { return Ok(None) };
        let state = &self.state;
        state.routing.epoch.fetch_max(seen.epoch, Relaxed);
        // An owner with this node's address is this node before a restart.
        let owner =
            seen.owner.as_ref().filter(|owner| !seen.is_mine && owner.address != state.me.address);
        let is_known = match &*state.routing.owner.borrow() {
            ForwardTarget::Elsewhere(known) => owner.is_some() && known.epoch == seen.epoch,
            _ => owner.is_none(),
        };
        if !is_known {
            let reached = owner.and_then(|owner| {
                tracing::info!(owner = owner.name, epoch = seen.epoch, "this node is a standby");
                Peer::of_owner(owner.clone(), seen.epoch, &state.tls, &state.contacts.owner)
            });
            self.set_owner(
                reached.map_or(ForwardTarget::Vacant, ForwardTarget::Elsewhere),
                blind_for,
            );
        }
        *self.silence.lock() = if owner.is_some() { seen.silent_for } else { Duration::ZERO };
        Ok(Some(seen))
    }

    /// Changes where requests go. An owner that was silent will not answer those that are with it.
    /// One that has handed over is answering them.
    fn set_owner(&self, target: ForwardTarget, blind_for: Duration) {
        if let ForwardTarget::Elsewhere(old) = self.state.set_owner_target(target) {
            let silence = self.silence.lock().saturating_add(blind_for);
            let was_silent = silence >= self.state.takeover_after * 3 / 4;
            old.give_up(if was_silent { Duration::ZERO } else { self.state.patience() });
        }
    }

    /// Notes whether the store has answered. `None` if it is down, which may pass.
    fn noted<T>(&self, answer: Result<T, LogError>) -> Result<Option<T>, LogError> {
        let mut contact = self.state.contacts.store.lock();
        match answer {
            Ok(answer) => {
                if contact.succeed() {
                    tracing::info!("the store answers again");
                }
                Ok(Some(answer))
            }
            Err(error @ LogError::Unavailable { .. }) => {
                if contact.fail(error.to_string()) {
                    tracing::warn!(%error, "waiting for the store");
                }
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Is the owner for one epoch.
    async fn own(&self, store: &Store, owned: Owned) -> Result<(), ClusterError> {
        let (state, epoch, owned) = (&self.state, owned.epoch(), Arc::new(owned));
        state.routing.epoch.store(epoch, Relaxed);
        self.set_owner(ForwardTarget::Opening, Duration::ZERO);
        let node = match self.following_shares(store, self.open(&owned)).await {
            Ok(node) => node,
            Err(error) => {
                self.step_down();
                if !cause(&error).is_some_and(may_pass) {
                    return Err(error.into());
                }
                tracing::warn!(%error, epoch, "the take-over was interrupted");
                return Ok(());
            }
        };
        let mut endings = state.routing.ending_epoch.subscribe();
        let failure = self.following_shares(store, async {
            tokio::select! {
                biased;
                error = node.failed() => Some(error),
                () = state.leaving() => None,
                _ = endings.wait_for(|ending| *ending >= epoch) => None,
            }
        });
        let failure = failure.await;
        let spreading = state.routing.spreading.lock().take();
        let spreading = spreading.filter(|it| it.epoch == epoch && failure.is_none());
        if spreading.is_some() {
            owned.keep_at_close();
        }
        if failure.is_none() {
            tracing::info!(epoch, "handing over");
            self.following_shares(store, node.hand_over(state.grace())).await;
        }
        self.step_down();
        self.following(node.close(state.grace())).await;
        if let Some(spreading) = spreading {
            tracing::info!("spreading transactions and keys over all nodes");
            drop(spreading.done.send(call(store, Store::spread).await));
        }
        match failure {
            Some(error) if !may_pass(&error) => return Err(ClusterError::Failed(error)),
            Some(error) => tracing::warn!(%error, epoch, "this node is no longer the owner"),
            None => {}
        }
        Ok(())
    }

    /// Opens the node, and sends requests to it. If that fails, the storage is closed, and so
    /// released.
    async fn open(&self, owned: &Arc<Owned>) -> Result<Node, StartError> {
        let (state, epoch, config) = (&self.state, owned.epoch(), self.state.reloader.config());
        let opening = async {
            match owned.spread() {
                None => Node::open(&config, owned.clone()).await,
                Some(_) => {
                    let calls = Arc::new(Calls(Arc::clone(state)));
                    Node::open_spread(&config, owned.clone(), calls).await
                }
            }
        };
        let node = unless_stuck(state, &**owned, opening).await?;
        state.reloader.attach(&node, &config);
        node.coordinator().limit_queue(Room::in_cluster(&state.config).requests);
        let (app, unguarded) = routes::of_owner(state, self.door.clone(), &node, epoch);
        self.switch.set(&app);
        state.set_owner_target(ForwardTarget::Here(Part::Node(node.clone()), unguarded));
        state.takeovers.inc();
        tracing::info!(epoch, "this node is the owner");
        Ok(node)
    }

    /// Requests wait for the next owner from now on.
    fn step_down(&self) {
        self.state.reloader.detach();
        self.state.contacts.store.lock().succeed();
        if self.state.node().is_some() {
            self.state.contacts.owner.lock().succeed();
        }
        self.state.set_owner_target(ForwardTarget::Vacant);
        self.switch.set(&self.standby);
    }
}

/// Awaits an opening, and makes it fail if the node must end while the store is down.
pub(super) async fn unless_stuck<T>(
    state: &State,
    storage: &dyn Storage,
    opening: impl Future<Output = T>,
) -> T {
    let mut opening = pin!(opening);
    let stuck = async {
        state.stopping().await;
        while storage.availability().is_ok() {
            sleep(WATCH_EVERY).await;
        }
    };
    tokio::select! {
        opened = &mut opening => return opened,
        () = stuck => storage.interrupt(),
    }
    opening.await
}

/// Whether the node can go on after this error, and wait for another epoch.
pub(super) fn may_pass(error: &LogError) -> bool {
    matches!(error, LogError::Deposed { .. } | LogError::Unavailable { .. })
}

/// The error of the storage that has ended a start.
pub(super) fn cause(error: &StartError) -> Option<&LogError> {
    use StartError::{Events, Groups, Keys, Locks, Log, Resource, Sagas};
    match error {
        Log(error) | Locks(error) | Keys(error) | Events(error) | Groups(error) => Some(error),
        Sagas(error) => {
            let inner = error.get_ref()?;
            inner.downcast_ref().or_else(|| Some(&inner.downcast_ref::<OpenError>()?.error))
        }
        Resource(_) => None,
    }
}

/// Tells the other nodes that this one will not take over.
async fn leave(store: &Store) {
    let store = store.clone();
    let _ = timeout(LEAVE_WITHIN, spawn_blocking(move || store.leave())).await;
}

pub(super) async fn call<T: Send + 'static>(
    store: &Store,
    call: impl FnOnce(&Store) -> Result<T, LogError> + Send + 'static,
) -> Result<T, LogError> {
    let store = store.clone();
    blocking(move || call(&store)).await
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, LogError> + Send + 'static,
) -> Result<T, LogError> {
    spawn_blocking(work).await.unwrap_or_else(|error| {
        Err(LogError::Panicked { place: "a call to the store", message: error.to_string() })
    })
}
