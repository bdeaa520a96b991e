//! The proxy: idempotency keys for any HTTP service, which stays as it is.
//!
//! A request passes these places:
//!
//! 1. `headers`: its headers become those for the service, or it is refused.
//! 2. `spool`: if it has a key and a large body, the body is written to a file.
//! 3. `Idempotency`: if it has a key, it runs, or gets the answer of an earlier one. The keys are
//!    in this process (`keys`) or at a node.
//! 4. `forward`: it goes to the `upstream`, and the answer comes back, after `interim` ones.
//! 5. `cors`: the answer gets the headers that a browser needs.

mod admin;
mod config;
mod cors;
mod forward;
mod headers;
mod hold;
mod interim;
mod keys;
mod network;
mod problem;
mod silence;
mod spool;
mod upstream;

use std::{
    convert::Infallible, future::Future, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration,
};

use axum::{
    BoxError, Router,
    body::{Body, Bytes, HttpBody},
    extract::{ConnectInfo, State},
    http::{Request, Response, Uri},
};
use futures_util::{FutureExt as _, future::BoxFuture};
use handfast_client::{
    Handfast,
    idempotency::{Node, has_key, system::KeySystem},
};
use handfast_core::id::Cluster;
use handfast_log::LogError;
use handfast_node::{
    config::TlsFiles,
    keys::{Keys, check_scope},
};
use handfast_participants::tls;
use http_body_util::Either;
use prometheus_client::registry::Registry;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tower::{Layer as _, Service, ServiceExt as _, util::BoxCloneSyncService};

pub use self::{
    config::{Host, Settings},
    cors::Origin,
};
use self::{
    cors::Cors,
    forward::Forward,
    headers::{Client, Wanted},
    interim::InterimReceiver,
    keys::{OwnKeys, Watched},
    network::Network,
    silence::IdleTimeoutBody,
    spool::{Spool, Unread},
    upstream::Upstream,
};
use crate::{
    boxed::{self, Shutdown},
    http::{
        door::App,
        listen::{ListenError, Listener, Patience},
        room::{self, Room},
    },
};

/// Most connections of clients.
const CONNECTIONS_MAX: usize = 8_192;
/// Most requests at once.
const REQUESTS_MAX: usize = 4_096;
/// How long running requests may take to finish when the proxy stops.
const GRACE: Duration = Duration::from_secs(25);
/// The scope of the keys in the proxy's own log.
pub const OWN_SCOPE: &str = "proxy";

/// Configuration of a proxy.
#[derive(Clone)]
pub struct ProxyConfig {
    /// The address of the service: `http://` or `https://`, host, port, and a path if the service
    /// is not at the root.
    pub upstream: String,
    /// PEM file of the authorities that the service is verified against; the public ones if absent.
    pub ca_file: Option<PathBuf>,
    /// The address to listen on.
    pub listen: SocketAddr,
    /// The certificate and key of the proxy; without them it speaks plain HTTP.
    pub tls: Option<TlsFiles>,
    /// The loopback address for operators.
    pub admin: SocketAddr,
    /// Where the keys are.
    pub keys: KeysAt,
    /// The directory for keys of its own, and for large bodies of requests that are running. Only
    /// one process may keep keys there at a time.
    pub data_dir: PathBuf,
    /// The rest.
    pub settings: Settings,
}

/// Where a proxy keeps the keys.
#[derive(Clone)]
#[allow(clippy::large_enum_variant, reason = "a proxy has one, and its fields are public")]
pub enum KeysAt {
    /// In the data directory.
    Own,
    /// At a node, under the name of the service.
    Node(Handfast, String),
    /// Nowhere: each request goes to the service. Only for measurements.
    Nowhere,
}

/// Why a proxy did not start, or failed.
#[derive(Debug, thiserror::Error)]
pub enum ProxyError {
    /// The configuration cannot be used.
    #[error("{0}")]
    Config(String),
    /// It cannot listen.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The log of the keys cannot be opened, or failed while the proxy ran. What became of
    /// unanswered requests is known only after the next start.
    #[error("the log of the keys failed: {0}")]
    Log(#[from] LogError),
}

/// A proxy with bound addresses and an open log. It answers as soon as it is served.
pub struct Proxy {
    listener: Listener,
    front: Front,
    admin: (Listener, App),
    own_keys: Option<Keys>,
    /// Closed when no request runs.
    running: mpsc::Receiver<Infallible>,
    broken: oneshot::Receiver<LogError>,
}

/// Passes a request on, with or without a key.
type Exchange = BoxCloneSyncService<Request<IdleTimeoutBody<Body>>, Response<Body>, Infallible>;

/// Whether a request has a key, by its rule.
type HasKey = Box<dyn Fn(&Request<IdleTimeoutBody<Body>>) -> bool + Send + Sync>;

/// What all requests pass first.
struct Front {
    exchange: Exchange,
    has_key: HasKey,
    spool: Spool,
    places: Semaphore,
    settings: Settings,
    scheme: &'static str,
}

impl Proxy {
    /// Binds the addresses, and opens the log of the keys. Does not connect to the service yet.
    ///
    /// # Errors
    /// It did not start; nothing has happened.
    pub async fn open(config: ProxyConfig) -> Result<Self, ProxyError> {
        if !matches!(config.keys, KeysAt::Nowhere) {
            config.settings.check_callers().map_err(ProxyError::Config)?;
        }
        Self::boxed_start(config).await
    }

    fn boxed_start(config: ProxyConfig) -> BoxFuture<'static, Result<Self, ProxyError>> {
        Box::pin(Self::start(config))
    }

    async fn start(config: ProxyConfig) -> Result<Self, ProxyError> {
        let forward = Forward::new(upstream(&config).map_err(ProxyError::Config)?);
        if !config.admin.ip().is_loopback() {
            let why = format!("operators reach a proxy on loopback only, not on {}", config.admin);
            return Err(ProxyError::Config(why));
        }
        if let KeysAt::Node(_, scope) = &config.keys {
            check_scope(scope).map_err(|why| ProxyError::Config(why.to_string()))?;
            // Large bodies wait there, and no log of the keys creates it.
            std::fs::create_dir_all(&config.data_dir).map_err(|why| {
                ProxyError::Config(format!("failed to create {}: {why}", config.data_dir.display()))
            })?;
        }
        room::raise_open_files();
        let room = Room::new(CONNECTIONS_MAX, REQUESTS_MAX, REQUESTS_MAX);
        let (patience, tls) = (Patience::default(), config.tls.as_ref());
        let listener = Listener::take(config.listen, room, patience, tls).await?;
        let admin = Listener::take(config.admin, admin::room(), patience, None).await?;

        let mut metrics = Registry::with_prefix("handfast");
        forward.register(&mut metrics);
        let (runs, running) = mpsc::channel(1);
        let (log_failed, broken) = oneshot::channel();
        let ((exchange, has_key), own_keys) = match config.keys {
            KeysAt::Own => {
                let retention = Duration::from_millis(config.settings.retention_ms);
                let on_broken = |error| drop(log_failed.send(error));
                let cluster = Cluster::new(OWN_SCOPE).expect("it is a name");
                let keys = Keys::start(&config.data_dir, &cluster, retention, on_broken)?;
                keys.register(&mut metrics);
                let store = OwnKeys { keys: keys.clone(), scope: OWN_SCOPE.into() };
                (with_keys(store, runs, &config.settings, forward)?, Some(keys))
            }
            KeysAt::Node(node, scope) => {
                (with_keys(Node::new(node, scope), runs, &config.settings, forward)?, None)
            }
            KeysAt::Nowhere => {
                let plain = |request: Request<_>| request.map(Either::Left);
                ((exchange(forward.map_request(plain)), Box::new(has_key) as HasKey), None)
            }
        };
        let front = Front {
            exchange,
            has_key,
            spool: Spool::new(config.data_dir, &config.settings.rules),
            places: Semaphore::new(room.requests),
            settings: config.settings,
            scheme: listener.scheme(),
        };
        let admin = (admin, admin::app(own_keys.clone(), metrics));
        Ok(Self { listener, front, admin, own_keys, running, broken })
    }

    /// The addresses that it listens on, with their real ports: for clients, and for operators.
    pub fn addresses(&self) -> [SocketAddr; 2] {
        [self.listener.address(), self.admin.0.address()]
    }

    /// Passes requests on until `shutdown`. Then it accepts no more, lets running ones finish, and
    /// closes the log.
    ///
    /// # Errors
    /// The log failed.
    pub async fn serve(self, shutdown: impl Future<Output = ()>) -> Result<(), ProxyError> {
        boxed::serve_until(shutdown, |shutdown| self.boxed_run(shutdown)).await
    }

    fn boxed_run(self, shutdown: Shutdown) -> BoxFuture<'static, Result<(), ProxyError>> {
        Box::pin(self.run(shutdown))
    }

    async fn run(self, shutdown: Shutdown) -> Result<(), ProxyError> {
        let [address, admin] = self.addresses();
        let Self { listener, front, admin: (for_operators, api), own_keys, mut running, broken } =
            self;
        tracing::info!(%address, scheme = front.scheme, %admin, "the proxy listens");
        let operators = tokio::spawn(for_operators.serve(api, std::future::pending()));
        let app = App::of_proxy(Router::new().fallback(answer).with_state(Arc::new(front)));
        let stopped = listener.serve_until(app, shutdown, async { broken.await.ok() }).await;
        let ended = match stopped.failure {
            // Their answers could not be stored, so requests are not waited for.
            Some(error) => Err(error),
            // Requests whose clients have gone may still run.
            None => stopped.finish(GRACE, running.recv().map(drop)).await,
        };
        operators.abort();
        if let Some(keys) = own_keys {
            keys.stop().await;
        }
        Ok(ended?)
    }
}

async fn answer(
    State(front): State<Arc<Front>>,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    mut request: Request<Body>,
) -> Response<Body> {
    let cors = Cors::of(&front.settings.allowed_origins, &request);
    let answer = InterimReceiver::of(&mut request).until(front.answer(address, request)).await;
    let answer = answer.unwrap_or_else(|refused| refused.map(Body::from));
    match cors {
        Some(cors) => cors.allow(answer),
        None => answer,
    }
}

impl Front {
    async fn answer(
        &self,
        address: SocketAddr,
        request: Request<Body>,
    ) -> Result<Response<Body>, Response<Bytes>> {
        let busy =
            || problem::answer(&problem::BUSY, "the limit of concurrent requests is reached");
        let _place = self.places.try_acquire().map_err(|_| busy())?;
        let (mut parts, body) = request.into_parts();
        let is_trusted = self.settings.trusted_proxies.iter().any(|all| all.contains(address.ip()));
        let client = Client { address, is_trusted, scheme: self.scheme };
        headers::of_request(&mut parts, client)
            .map_err(|why| problem::answer(&problem::BAD_REQUEST, why))?;
        let body_timeout = Duration::from_millis(self.settings.answer_timeout_ms);
        let mut request = Request::from_parts(parts, IdleTimeoutBody::new(body, body_timeout));
        if (self.has_key)(&request) {
            // An answer in another protocol could not be stored.
            request.extensions_mut().remove::<Wanted>();
            if Spool::is_needed(&request) {
                // In a box: it is most of a request's state, and few requests need it.
                let read = Box::pin(self.spool.read(request, body_timeout));
                request = read.await.map_err(refused)?;
            }
        }
        let answer = self.exchange.clone().oneshot(request).await;
        Ok(answer.unwrap_or_else(|never| match never {}))
    }
}

fn refused(unread: Unread) -> Response<Bytes> {
    let code = match &unread {
        Unread::TooLong(_) => problem::TOO_LONG,
        Unread::Busy => problem::BUSY,
        Unread::File(error) => {
            tracing::error!(%error, "a large body could not be written to the data directory");
            problem::BUSY
        }
        Unread::BrokeOff(_) => problem::BROKEN,
    };
    problem::answer(&code, unread.to_string())
}

/// Puts the layer for idempotency keys before the service.
fn with_keys<K: KeySystem + Clone>(
    store: K,
    runs: mpsc::Sender<Infallible>,
    settings: &Settings,
    forward: Forward,
) -> Result<(Exchange, HasKey), ProxyError> {
    let keys = settings.layer(Watched::new(store, runs)).map_err(ProxyError::Config)?;
    Ok((exchange(keys.layer(forward)), Box::new(move |request| keys.has_key(request))))
}

/// Hides the type of a service and of its bodies.
fn exchange<S, B>(service: S) -> Exchange
where
    S: Service<Request<IdleTimeoutBody<Body>>, Response = Response<B>, Error = Infallible>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send,
    B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    BoxCloneSyncService::new(service.map_response(|answer| answer.map(Body::new)))
}

/// The service at the configured address.
fn upstream(config: &ProxyConfig) -> Result<Upstream, String> {
    let wrong = |why: &str| format!("the service's address cannot be used: {why}");
    let url: Uri = config.upstream.parse().map_err(|_| wrong("it is not a URL"))?;
    let authority = url.authority().ok_or_else(|| wrong("it needs `http://` and a host"))?;
    if !matches!(url.scheme_str(), Some("http" | "https")) {
        return Err(wrong("only `http://` and `https://` are known"));
    }
    if authority.as_str().contains('@') {
        return Err(wrong("it holds a user or password, which clients must send themselves"));
    }
    if url.query().is_some() {
        return Err(wrong("it has a query"));
    }
    if authority.as_str().parse() == Ok(config.listen) {
        return Err(wrong("it is the proxy's own address"));
    }
    let tls = tls::trusting(config.ca_file.as_deref())?;
    Ok(Upstream::new(url, tls, &config.settings))
}
