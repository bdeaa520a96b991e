//! The door: the checks that each request passes before it reaches its handler, in every API of
//! Handfast.
//!
//! A feature provides its [`Routes`], each with the [`Access`] that it needs. The listener serves
//! an [`App`], and only [`Door::guard`] creates one, so that no route can be without checks. The
//! one exception is the proxy: whether a request is allowed is decided by the service behind it.

mod app;
mod hiding;
mod permit;
mod routes;
mod tokens;

use std::{panic::AssertUnwindSafe, sync::Arc, time::Instant};

use axum::{
    Router,
    extract::{Request, State},
    handler::Handler as _,
    http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, header, request::Parts},
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use futures_util::{FutureExt, future::BoxFuture};
use handfast_client::wire::header::decoded;
use handfast_core::id::check_name;
use handfast_participants::http::BODY_BYTES_MAX;
use tokio::sync::Semaphore;
use tracing::Instrument;

pub use self::{
    app::App,
    routes::{Access, Listed, Routes},
};
pub(crate) use self::{
    app::Switch,
    hiding::{PRIVATE, may_quote_error},
    permit::{RequestPermit, Unchanged},
    routes::Way,
    tokens::Tokens,
};
use super::{
    Problem,
    auth::{Auth, CONSOLE, Rights, Role},
    body::Bound,
    codes,
    errors::{Errors, NO_ROUTE},
    memory::{self, Memory},
    room::Room,
};

pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// The maximum length of a path in the log, in characters.
const LOGGED_CHARS_MAX: usize = 256;

/// Decides by its path whether a request that is allowed is served now.
type Condition = dyn Fn(&str) -> BoxFuture<'static, Result<(), Problem>> + Send + Sync;

/// Calls the handler of a request that is allowed, and gets the request's id.
type Around = dyn Fn(&str, Request, Next) -> BoxFuture<'static, Response> + Send + Sync;

/// Is told of a request that is refused to a known caller.
type Witness = dyn Fn(&Way, &Parts, &Problem) -> BoxFuture<'static, ()> + Send + Sync;

/// The id of a request, as its answer and the log have it.
#[derive(Clone)]
pub(crate) struct RequestId(pub String);

/// The path of a request's route, as the API declares it. Only a door with `around` sets it.
#[derive(Clone, Copy)]
pub(crate) struct Declared(pub &'static str);

/// Decides which requests reach a handler. Clones share their capacity.
#[derive(Clone)]
pub struct Door {
    tokens: Tokens,
    callers: Arc<Semaphore>,
    /// Shards finish transactions. Callers who wait for this must not take the capacity that shards
    /// need for it.
    peers: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
    memory: Arc<Memory>,
    peers_memory: Arc<Memory>,
    body_bytes_max: usize,
    errors: Arc<Errors>,
    condition: Option<Arc<Condition>>,
    around: Option<Arc<Around>>,
    witness: Option<Arc<Witness>>,
}

/// The transaction that a response concerns, if its path does not name it.
#[derive(Clone)]
pub(crate) struct Gid(pub String);

/// The door, and the access that one route needs.
#[derive(Clone)]
struct Entrance {
    door: Arc<Door>,
    way: Way,
    /// Whether a token with a scope may enter.
    is_scoped: bool,
}

impl Door {
    /// Creates a door with the capacity in `room`, for bodies of at most `body_bytes_max`.
    pub fn new(auth: Auth, room: Room, body_bytes_max: usize) -> Self {
        let [callers, peers, waiting] = [room.requests, room.peers, room.waiting]
            .map(|places| Arc::new(Semaphore::new(places)));
        let [memory, peers_memory] = [(); 2].map(|()| Arc::new(Memory::new(memory::DEFAULT_BYTES)));
        Self {
            tokens: Tokens::new(auth),
            callers,
            peers,
            waiting,
            memory,
            peers_memory,
            body_bytes_max,
            errors: Arc::default(),
            condition: None,
            around: None,
            witness: None,
        }
    }

    /// Sets the memory budget of the callers' requests.
    pub fn with_memory(self, bytes: usize) -> Self {
        Self { memory: Arc::new(Memory::new(bytes)), ..self }
    }

    /// Lets the caller exchange the tokens.
    pub(crate) fn with_tokens(self, tokens: Tokens) -> Self {
        Self { tokens, ..self }
    }

    /// Adds a condition for all requests that need a role.
    pub(crate) fn with_condition(
        self,
        condition: impl Fn(&str) -> BoxFuture<'static, Result<(), Problem>> + Send + Sync + 'static,
    ) -> Self {
        Self { condition: Some(Arc::new(condition)), ..self }
    }

    /// Leaves it to `around` to call the handlers of all requests that need a role.
    pub(crate) fn around<F>(self, around: F) -> Self
    where
        F: Fn(&str, Request, Next) -> BoxFuture<'static, Response> + Send + Sync + 'static,
    {
        Self { around: Some(Arc::new(around)), ..self }
    }

    /// Tells `witness` of each request that is refused for its token, before it is answered.
    pub(crate) fn with_witness<F>(self, witness: F) -> Self
    where
        F: Fn(&Way, &Parts, &Problem) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    {
        Self { witness: Some(Arc::new(witness)), ..self }
    }

    /// A place among those of shards and nodes, for a route that checks its callers itself.
    pub(crate) fn place_of_peer(&self) -> Result<RequestPermit, Problem> {
        self.place(&self.peers, &self.peers_memory)
    }

    fn place(
        &self,
        places: &Arc<Semaphore>,
        memory: &Arc<Memory>,
    ) -> Result<RequestPermit, Problem> {
        let place = Arc::clone(places).try_acquire_owned().map_err(|_| {
            Problem::new(&codes::BUSY, "the limit of concurrent requests is reached")
        })?;
        Ok(RequestPermit::new(place, Arc::clone(&self.waiting), Arc::clone(memory)))
    }

    async fn refuse(&self, way: &Way, request: Request, refused: Problem) -> Response {
        if let Some(witness) = &self.witness {
            let told = witness(way, &request.into_parts().0, &refused);
            told.await;
        }
        refused.into_response()
    }

    /// Puts the checks in front of the routes.
    pub fn guard<S: Clone + Send + Sync + 'static>(self, routes: Routes<S>, state: S) -> App {
        let door = Arc::new(self);
        let entrance = |way, is_scoped| {
            let door = Arc::clone(&door);
            middleware::from_fn_with_state(Entrance { door, way, is_scoped }, enter)
        };
        let router = routes.into_iter().fold(Router::new(), |router, route| {
            let entrance = entrance(route.way(), route.is_scoped);
            router.route(route.path, route.handler.route_layer(entrance))
        });
        let nowhere = Way { method: Method::GET, path: NO_ROUTE, access: Role::Read.into() };
        let nowhere = entrance(nowhere, true);
        let router = router
            .fallback(no_such_route.layer(nowhere.clone()))
            .method_not_allowed_fallback(wrong_method.layer(nowhere));
        App::new(router.with_state(state))
    }

    /// Checks a request: for free capacity, and for a token with the right role and scope.
    async fn admit(&self, at: &Entrance, id: &str, mut request: Request, next: Next) -> Response {
        let (access, path) = (at.way.access, at.way.path);
        self.errors.show_to(path, &mut request);
        let tokens = self.tokens.now();
        request.extensions_mut().insert(Arc::clone(&tokens));
        let (places, memory, body_bytes_max) = match access {
            Access::Everybody => return next.run(request).await,
            // Peers may send as much as the protocol allows, whatever the limit for callers is.
            Access::Peers(_) => (&self.peers, &self.peers_memory, BODY_BYTES_MAX),
            Access::Role(_) | Access::Verb(_) => (&self.callers, &self.memory, self.body_bytes_max),
        };
        // Strangers who wait for the issuer's keys must not take the places of callers.
        let rights = tokens.identify(request.headers_mut()).await;
        // It is kept until the request is answered.
        let place = match self.place(places, memory) {
            Ok(place) => place,
            Err(busy) => return busy.into_response(),
        };
        request.extensions_mut().insert(RequestId(id.into()));
        let rights = match rights {
            Ok(rights) => rights,
            Err(unknown) => return unknown.into_response(),
        };
        request.extensions_mut().insert(rights.caller.clone());
        if let Err(refused) = at.check(&tokens, &rights, &request) {
            return self.refuse(&at.way, request, refused).await;
        }
        if let Some(condition) = &self.condition
            && let Err(refused) = condition(request.uri().path()).await
        {
            return refused.into_response();
        }
        // A HEAD must get the length of the body as it is shown. The router drops that body.
        if request.method() == Method::HEAD && hiding::applies(&rights, path) {
            *request.method_mut() = Method::GET;
        }
        let is_get = request.method() == Method::GET;
        request.extensions_mut().insert(rights.role);
        request.extensions_mut().insert(rights.scope.clone());
        request.extensions_mut().insert(rights.clone());
        request.extensions_mut().insert(Bound(body_bytes_max));
        request.extensions_mut().insert(place.clone());
        let waits_for_work = waits_for_work(path, request.uri().path());
        let handled = self.handle(path, id, request, next);
        let mut response = match waits_for_work {
            true => Box::pin(self.tokens.unless_changed(&tokens, &rights, handled)).await,
            false => handled.await,
        };
        if is_get {
            response = hiding::hide(&tokens, &rights, path, response).await;
            response = self.tokens.while_valid(&tokens, rights, response);
        }
        place.charge(response, is_get).await
    }

    async fn handle(
        &self,
        route: &'static str,
        id: &str,
        mut request: Request,
        next: Next,
    ) -> Response {
        match &self.around {
            None => next.run(request).await,
            Some(around) => {
                request.extensions_mut().insert(Declared(route));
                around(id, request, next).await
            }
        }
    }
}

/// Whether a request may wait for events or calls that do not exist yet.
fn waits_for_work(route: &str, path: &str) -> bool {
    match route {
        "/v1/workers/{resource}" => true,
        "/v1/groups/{group}" => decoded(path).is_some_and(|path| path.ends_with(":take")),
        _ => false,
    }
}

impl Entrance {
    fn check(&self, auth: &Auth, rights: &Rights, request: &Request) -> Result<(), Problem> {
        rights.check(self.way.access.role(request.uri().path()))?;
        if !self.is_scoped {
            rights.scope.check_all("this request")?;
        }
        hiding::check_request(auth, rights, &self.way, request)
    }
}

/// Gives the request an id, logs its answer, and turns a panic into an answer that says that the
/// outcome is unknown.
async fn enter(State(entrance): State<Entrance>, request: Request, next: Next) -> Response {
    let id = request_id(request.headers());
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let is_console = request.headers().contains_key(CONSOLE);
    let path = || logged(uri.path());
    // At the level `debug`, all lines of a request carry its id and gid.
    let span = tracing::debug_span!("request", %id, gid = tracing::field::Empty);
    let began = Instant::now();
    let answered = AssertUnwindSafe(entrance.door.admit(&entrance, &id, request, next));
    let answered = answered.catch_unwind().instrument(span.clone()).await;
    let _entered = span.entered();
    let mut response = answered.unwrap_or_else(|_| {
        let why = "a handler panicked; the outcome of the request is unknown";
        tracing::error!(%id, %method, path = path(), "{why}");
        let detail = "the request was cut off by a panic: its outcome is unknown";
        Problem::new(&codes::BUG_HERE, detail).into_response()
    });
    entrance.door.errors.count(entrance.way.path, &response);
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
    if is_console {
        // A cache on the way takes only a request with `Authorization` for a private one.
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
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
