//! The door: the checks that each request passes before it reaches its handler, in every API of
//! Handfast.
//!
//! A feature provides its [`Routes`], each with the [`Access`] that it needs. The listener serves
//! an [`App`], and only [`Door::guard`] creates one, so that no route can be without checks. The
//! one exception is the proxy: whether a request is allowed is decided by the service behind it.

mod routes;

use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use axum::{
    Router,
    body::{Bytes, HttpBody as _},
    extract::{Request, State},
    handler::Handler as _,
    http::{HeaderMap, HeaderName, HeaderValue, Method, Uri},
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use futures_util::FutureExt;
use handfast_core::id::check_name;
use handfast_participants::http::BODY_BYTES_MAX;
use http_body_util::BodyExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::Instrument;

pub use self::routes::{Access, Listed, Routes};
use super::{
    Problem,
    auth::{Auth, Role},
    body::Bound,
    codes,
    memory::{self, Memory, Reservation},
    room::Room,
};
use crate::node::Node;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// Paths that say nothing about transactions. They are served even if the node must not act.
const ALWAYS_TOLD: [&str; 4] = ["/v1/resources", "/metrics", "/openapi.json", "/docs/errors.md"];
/// The maximum length of a path in the log, in characters.
const LOGGED_CHARS_MAX: usize = 256;
/// Longer responses count in the memory budget.
const FREE_RESPONSE_BYTES: usize = 32 << 10;

/// Decides which requests reach a handler.
pub struct Door {
    auth: Auth,
    callers: Arc<Semaphore>,
    /// Shards finish transactions. Callers who wait for this must not take the capacity that shards
    /// need for it.
    peers: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
    memory: Arc<Memory>,
    peers_memory: Arc<Memory>,
    body_bytes_max: usize,
    /// Set for a node, which must not act while another node of its cluster may be at work.
    node: Option<Node>,
}

/// An API with all checks, ready to be served.
#[derive(Clone)]
pub struct App(Router);

impl App {
    /// Passes all requests to another service, which checks them itself.
    pub(crate) fn of_proxy(router: Router) -> Self {
        Self(router)
    }
}

impl From<App> for Router {
    fn from(app: App) -> Self {
        app.0
    }
}

/// The transaction that a response concerns, if its path does not name it.
#[derive(Clone)]
pub(crate) struct Gid(pub String);

/// Marks the response to a request other than GET that has changed nothing. If there is no memory
/// for it, the caller can be told to ask again.
#[derive(Clone)]
pub(crate) struct Unchanged;

/// The place that a request takes while it is served.
#[derive(Clone)]
pub(crate) struct Place {
    taken: Arc<Mutex<Taken>>,
    waiting: Arc<Semaphore>,
    memory: Arc<Memory>,
    node: Option<Node>,
}

/// What a request has until it is answered.
struct Taken {
    place: OwnedSemaphorePermit,
    memory: Option<Reservation>,
}

/// The body of a response, which keeps its memory until the connection drops it.
struct Reserved {
    bytes: Bytes,
    _memory: Reservation,
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Place {
    /// Gives the place to others, because the request waits for other callers. The number of such
    /// requests has a limit of its own.
    pub(crate) fn wait(&self) -> Result<(), Problem> {
        let place = Arc::clone(&self.waiting).try_acquire_owned().map_err(|_| {
            Problem::new(&codes::BUSY, "as many requests wait for other callers as may be at once")
        })?;
        self.taken().place = place;
        Ok(())
    }

    /// Waits until the request may use so much memory.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<(), Problem> {
        // Requests that wait while they have memory could wait for each other.
        self.taken().memory = None;
        let memory = self.memory.reserve(bytes).await?;
        self.taken().memory = Some(memory);
        Ok(())
    }

    /// Frees what the request has reserved beyond so many bytes.
    pub(crate) fn shrink_to(&self, bytes: usize) {
        self.taken().memory.iter_mut().for_each(|memory| memory.shrink_to(bytes));
    }

    /// Reserves memory for a response of this length, without waiting.
    pub(crate) fn reserve_response(&self, bytes: usize) -> Result<(), Problem> {
        let has = self.taken().memory.as_ref().map_or(0, Reservation::bytes);
        if bytes > FREE_RESPONSE_BYTES.max(has) {
            self.taken().memory = Some(self.memory.try_reserve(bytes)?);
        }
        Ok(())
    }

    /// Counts a long response in the budget while it is sent. The outcome of a change is sent even
    /// if there is no memory for it.
    async fn charge(&self, response: Response, is_get: bool) -> Response {
        let length = response.body().size_hint().exact().unwrap_or(0) as usize;
        if length <= FREE_RESPONSE_BYTES {
            return response;
        }
        if let Err(busy) = self.reserve_response(length)
            && (is_get || response.extensions().get::<Unchanged>().is_some())
        {
            return busy.into_response();
        }
        self.shrink_to(length);
        let Some(memory) = self.taken().memory.take() else { return response };
        let (parts, body) = response.into_parts();
        let bytes = body.collect().await.expect("it is in memory").to_bytes();
        Response::from_parts(parts, Bytes::from_owner(Reserved { bytes, _memory: memory }).into())
    }

    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks that the node may act. After a wait, another one of its cluster may be at work.
    pub(crate) async fn check_alone(&self) -> Result<(), Problem> {
        let Some(node) = &self.node else { return Ok(()) };
        node.doubt().await.map_or(Ok(()), |why| Err(Problem::new(&codes::NOT_ALONE, why)))
    }
}

/// The door, and the access that one route needs.
#[derive(Clone)]
struct Entrance {
    door: Arc<Door>,
    access: Access,
}

impl Door {
    /// Creates a door with the capacity in `room`, for bodies of at most `body_bytes_max`.
    pub fn new(auth: Auth, room: Room, body_bytes_max: usize) -> Self {
        let [callers, peers, waiting] = [room.requests, room.peers, room.waiting]
            .map(|places| Arc::new(Semaphore::new(places)));
        let [memory, peers_memory] = [(); 2].map(|()| Arc::new(Memory::new(memory::DEFAULT_BYTES)));
        Self { auth, callers, peers, waiting, memory, peers_memory, body_bytes_max, node: None }
    }

    /// Sets the memory budget of the callers' requests.
    pub fn with_memory(self, bytes: usize) -> Self {
        Self { memory: Arc::new(Memory::new(bytes)), ..self }
    }

    /// Adds the node. While it must not act, all requests about transactions are refused.
    pub fn of(self, node: Node) -> Self {
        Self { node: Some(node), ..self }
    }

    /// Puts the checks in front of the routes.
    pub fn guard<S: Clone + Send + Sync + 'static>(self, routes: Routes<S>, state: S) -> App {
        let door = Arc::new(self);
        let entrance = |access| {
            let door = Arc::clone(&door);
            middleware::from_fn_with_state(Entrance { door, access }, enter)
        };
        let router = routes.into_iter().fold(Router::new(), |router, (path, access, handler)| {
            router.route(path, handler.route_layer(entrance(access)))
        });
        let nowhere = entrance(Access::Role(Role::Read));
        let router = router
            .fallback(no_such_route.layer(nowhere.clone()))
            .method_not_allowed_fallback(wrong_method.layer(nowhere));
        App(router.with_state(state))
    }

    /// Checks a request: first for free capacity, then for a token with the right role, then
    /// whether the node may act.
    async fn admit(&self, access: Access, mut request: Request, next: Next) -> Response {
        let (places, memory, body_bytes_max) = match access {
            Access::Everybody => return next.run(request).await,
            // Peers may send as much as the protocol allows, whatever the limit for callers is.
            Access::Peers(_) => (&self.peers, &self.peers_memory, BODY_BYTES_MAX),
            Access::Role(_) | Access::Verb(_) => (&self.callers, &self.memory, self.body_bytes_max),
        };
        let Ok(place) = Arc::clone(places).try_acquire_owned() else {
            let detail = "as many requests are served as may be at once";
            return Problem::new(&codes::BUSY, detail).into_response();
        };
        // It is kept until the request is answered.
        let taken = Arc::new(Mutex::new(Taken { place, memory: None }));
        let (waiting, memory) = (Arc::clone(&self.waiting), Arc::clone(memory));
        let place = Place { taken, waiting, memory, node: self.node.clone() };
        match self.auth.admit(request.headers(), access.role(request.uri().path())) {
            Ok(caller) => {
                let is_told = ALWAYS_TOLD.contains(&request.uri().path());
                if !is_told && let Err(not_alone) = place.check_alone().await {
                    return not_alone.into_response();
                }
                request.extensions_mut().insert(caller);
                request.extensions_mut().insert(Bound(body_bytes_max));
                request.extensions_mut().insert(place.clone());
                let is_get = request.method() == Method::GET;
                place.charge(next.run(request).await, is_get).await
            }
            Err(denied) => Problem::from(denied).into_response(),
        }
    }
}

/// Gives the request an id, logs its answer, and turns a panic into an answer that says that the
/// outcome is unknown.
async fn enter(State(entrance): State<Entrance>, request: Request, next: Next) -> Response {
    let Entrance { door, access } = entrance;
    let id = request_id(request.headers());
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let path = || logged(uri.path());
    // At the level `debug`, all lines of a request carry its id and gid.
    let span = tracing::debug_span!("request", %id, gid = tracing::field::Empty);
    let began = Instant::now();
    let answered = AssertUnwindSafe(door.admit(access, request, next)).catch_unwind();
    let answered = answered.instrument(span.clone()).await;
    let _entered = span.entered();
    let mut response = answered.unwrap_or_else(|_| {
        let why = "a handler panicked; what became of the request is unknown";
        tracing::error!(%id, %method, path = path(), "{why}");
        let detail = "the request was cut off by a panic: what became of it is unknown";
        Problem::new(&codes::BUG_HERE, detail).into_response()
    });
    let status = response.status().as_u16();
    let ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let gid = response.extensions_mut().remove().map(|Gid(gid)| gid);
    match response.status().is_success() {
        true => tracing::debug!(%id, %method, path = path(), status, ms, "answered"),
        false => tracing::info!(%id, %method, path = path(), gid, status, ms, "answered"),
    }
    if let Ok(id) = HeaderValue::try_from(id) {
        response.headers_mut().insert(REQUEST_ID, id);
    }
    response
}

/// A path for the log. Whoever knows a lease can renew and release it, so the lease is left out.
fn logged(path: &str) -> String {
    // Also with the usual typing mistake, `/v1/lease/`.
    match path.split_once("/v1/leases/").or_else(|| path.split_once("/v1/lease/")) {
        Some((_, rest)) if rest.ends_with(":renew") => "/v1/leases/{lease}:renew".into(),
        Some(_) => "/v1/leases/{lease}".into(),
        None => path.chars().take(LOGGED_CHARS_MAX).collect(),
    }
}

/// The id that the caller sent, if it can be logged, or a new one.
fn request_id(headers: &HeaderMap) -> String {
    let given = headers.get(&REQUEST_ID).and_then(|id| id.to_str().ok());
    match given.filter(|id| check_name(id).is_ok()) {
        Some(id) => id.into(),
        None => uuid::Uuid::now_v7().to_string(),
    }
}

async fn no_such_route(uri: Uri) -> Problem {
    Problem::new(&codes::NO_SUCH_ROUTE, format!("nothing is at {:?}", uri.path()))
}

async fn wrong_method(method: Method, uri: Uri) -> Problem {
    let detail = format!("{:?} does not take {method}", uri.path());
    Problem::new(&codes::WRONG_METHOD, detail)
}
