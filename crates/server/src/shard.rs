//! The shard server: a transactional key-value participant in a process of its own.
//!
//! It runs core's [`Shard`] over its own log, and speaks the participant protocol
//! (`docs/internals/participant-protocol.md`). It may be killed at any moment: everything that
//! it has answered is durable. After a restart it still has its branches in doubt, and asks their
//! coordinator.

mod ages;
mod api;
mod claims;
mod peers;
mod read;

use std::{
    collections::BTreeMap, future::ready, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration,
};

use futures_util::future::BoxFuture;
use handfast_core::{
    protocol::{Message, Peer},
    shard::{Answer, Effect, Input, Inquired, Shard},
};
use handfast_log::{Log as _, LogError};
use handfast_node::{
    config::{Role, TlsFiles, Token},
    host::{Driver, Recovered},
    tasks::Tasks,
};
use handfast_participants::http::BODY_BYTES_MAX;
use handfast_runtime::{Addressed, Callers, stop_point};
use handfast_storage::directory::open_log;
use sha2::{Digest as _, Sha256};
use tokio::sync::oneshot;

use self::{ages::Ages, claims::Claims, peers::Peers};
use crate::{
    boxed::{self, Shutdown},
    http::{
        auth::Auth,
        door::{App, Door},
        listen::{ListenError, Listener, Patience},
        room::{self, Room},
    },
};

/// The only stream of a shard's log.
const STREAM: &str = "shard";
/// Most connections at once.
const CONNECTIONS_MAX: usize = 4_096;
/// How long running requests may take to finish when the shard stops.
const GRACE: Duration = Duration::from_secs(10);

/// Configuration of a shard. Tokens are never shown.
#[derive(Clone)]
pub struct ShardConfig {
    /// The directory of the log; created if missing. Only one process may use it at a time.
    pub data_dir: PathBuf,
    /// The address to listen on. Beyond loopback, a token is required.
    pub listen: SocketAddr,
    /// The bearer token that every request must carry; if absent, requests need none.
    pub token: Option<String>,
    /// Its certificate and key; without them it speaks plain HTTP.
    pub tls: Option<TlsFiles>,
    /// PEM file of the authorities that nodes and peers are verified against; the public ones if
    /// absent.
    pub ca_file: Option<PathBuf>,
    /// The nodes to ask about branches in doubt, by the name of their cluster. The one without a
    /// name is asked about all other clusters. Without a node to ask, branches in doubt wait until
    /// they get the decision.
    pub coordinators: BTreeMap<Option<String>, Remote>,
    /// The name by which nodes and other shards know this one. Without it, the shard takes part in
    /// no commit protocol: its transactions are decided by the log of their node.
    pub name: Option<String>,
    /// The other shards with which it may share a commit protocol, by their names.
    pub peers: BTreeMap<String, Remote>,
}

impl ShardConfig {
    /// A shard without token, coordinators and peers.
    pub fn new(data_dir: PathBuf, listen: SocketAddr) -> Self {
        let (coordinators, peers) = (BTreeMap::new(), BTreeMap::new());
        let (token, tls, ca_file, name) = (None, None, None, None);
        Self { data_dir, listen, token, tls, ca_file, coordinators, name, peers }
    }
}

/// A node or shard that a shard calls.
#[derive(Clone)]
pub struct Remote {
    /// The base URL.
    pub url: String,
    /// The bearer token for it.
    pub token: Option<String>,
}

/// Why a shard did not start, or failed.
#[derive(Debug, thiserror::Error)]
pub enum ShardError {
    /// It would be open to everybody on the network.
    #[error("a shard without a token listens on loopback only, not on {0}")]
    Open(SocketAddr),
    /// A name cannot be used, or the address or token of a peer or coordinator.
    #[error("{0}")]
    Peers(String),
    /// It cannot listen.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// Its log cannot be opened, or failed while the shard ran. Whether unanswered requests were
    /// carried out is known only after the next start.
    #[error("the log failed: {0}")]
    Log(#[from] LogError),
}

/// Runs a shard until `shutdown`. Then it stops accepting requests, lets running ones finish, and
/// closes its log. Branches in doubt stay in doubt.
///
/// # Errors
/// It did not start, and nothing has happened; or its log failed.
pub async fn serve(
    config: ShardConfig,
    shutdown: impl Future<Output = ()>,
) -> Result<(), ShardError> {
    ShardServer::open(config).await?.serve(shutdown).await
}

/// A shard with an open log and a bound address. It answers as soon as it is served.
pub struct ShardServer {
    listener: Listener,
    shared: Arc<Shared>,
    broken: oneshot::Receiver<LogError>,
    app: App,
}

/// What requests and the partition's thread share.
struct Shared {
    driver: Driver<Shard>,
    tasks: Tasks,
    callers: Callers<(), Answer>,
    peers: Peers,
    ages: Ages,
    claims: Claims,
}

impl ShardServer {
    /// Opens the log, binds the address, and starts to ask about branches in doubt.
    ///
    /// # Errors
    /// It did not start; nothing has happened.
    pub async fn open(config: ShardConfig) -> Result<Self, ShardError> {
        if config.token.is_none() && !config.listen.ip().is_loopback() {
            return Err(ShardError::Open(config.listen));
        }
        Self::boxed_start(config).await
    }

    fn boxed_start(config: ShardConfig) -> BoxFuture<'static, Result<Self, ShardError>> {
        Box::pin(async move {
            let (report, broken) = oneshot::channel();
            let tasks = Tasks::new(|error| drop(report.send(error)));
            let opened = Self::start(&config, tasks.clone(), broken).await;
            if opened.is_err() {
                tasks.close().await;
            }
            opened
        })
    }

    async fn start(
        config: &ShardConfig,
        tasks: Tasks,
        broken: oneshot::Receiver<LogError>,
    ) -> Result<Self, ShardError> {
        let peers = Peers::new(config, &tasks).map_err(ShardError::Peers)?;
        room::raise_open_files();
        let outwards = config.peers.len() + 2 * config.coordinators.len();
        let room = Room::new(CONNECTIONS_MAX, CONNECTIONS_MAX, outwards);
        let tls = config.tls.as_ref();
        let listener = Listener::take(config.listen, room, Patience::default(), tls).await?;
        let mut log = open_log(&config.data_dir)?;
        let ages = Ages::of(&log.read(STREAM)?);
        let mut recovered = Recovered::open(log, &tasks)?;
        if let Some(damaged) = recovered.damaged.pop() {
            return Err(damaged.into());
        }
        let (driver, callers, claims) = (recovered.driver(), Callers::default(), Claims::default());
        let shared = Arc::new(Shared { driver, tasks, callers, peers, ages, claims });
        let for_effects = Arc::clone(&shared);
        // The only stream was read at the start, so no input is refused later.
        recovered.start(&shared.callers, move |_, effects| for_effects.dispatch(effects), |_| {});
        shared.tasks.spawn(ages::watch(Arc::clone(&shared)));
        let app = Door::new(auth(config.token.as_deref()), room, BODY_BYTES_MAX)
            .guard(api::routes(), Arc::clone(&shared));
        Ok(Self { listener, shared, broken, app })
    }

    /// The address that it listens on, with the real port.
    pub fn address(&self) -> SocketAddr {
        self.listener.address()
    }

    /// Answers requests until `shutdown`. See [`serve`].
    ///
    /// # Errors
    /// The log failed.
    pub async fn serve(self, shutdown: impl Future<Output = ()>) -> Result<(), ShardError> {
        boxed::serve_until(shutdown, |shutdown| self.boxed_run(shutdown)).await
    }

    fn boxed_run(self, shutdown: Shutdown) -> BoxFuture<'static, Result<(), ShardError>> {
        Box::pin(self.run(shutdown))
    }

    async fn run(self, shutdown: Shutdown) -> Result<(), ShardError> {
        let Self { listener, shared, broken, app } = self;
        let scheme = listener.scheme();
        tracing::info!(address = %listener.address(), scheme, "the shard listens");
        let stopped = listener.serve_until(app, shutdown, async { broken.await.ok() }).await;
        shared.claims.stop();
        let ended = stopped.finish(GRACE, ready(())).await;
        shared.driver.stop().await;
        shared.tasks.close().await;
        Ok(ended?)
    }
}

impl Shared {
    /// Carries out the effects of a turn. Runs on the partition's thread.
    fn dispatch(self: &Arc<Self>, effects: Vec<(Arc<str>, Effect)>) {
        for (stream, effect) in effects {
            match effect {
                Effect::Reply { request, answer } => {
                    stop_point::reach("before_reply");
                    self.callers.answer(request, answer);
                }
                Effect::Arm { timer, after_ms } => {
                    self.driver.arm(after_ms, stream, timer);
                }
                Effect::Inquire { branch } => {
                    let shared = Arc::clone(self);
                    self.tasks.spawn(async move {
                        let answer = match shared.peers.coordinator(&branch.cluster) {
                            Some(coordinator) => coordinator.ask(&branch).await,
                            None => Inquired::Silent,
                        };
                        let answered = Input::Answered { branch, answer };
                        shared.driver.send_internal(addressed(answered));
                    });
                }
                Effect::Send { to, message } => self.send(to, message),
            }
        }
    }

    /// Queues a message; one to this shard does not leave the process.
    fn send(&self, to: Peer, message: Message) {
        if self.peers.is_me(&to) {
            self.driver.send_internal(addressed(Input::Received { message }));
        } else {
            self.peers.send(&to, message);
        }
    }
}

/// The only token of a shard allows everything. A shard without a token serves its own machine
/// only.
fn auth(token: Option<&str>) -> Auth {
    let token = token.map(|token| Token {
        name: "token".into(),
        role: Role::Operate,
        digest: Sha256::digest(token).into(),
    });
    Auth::new(token.into_iter().collect(), true)
}

fn addressed(input: Input) -> Addressed<Shard> {
    Addressed { stream: STREAM.into(), input, fresh: false }
}
