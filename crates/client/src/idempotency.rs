//! Idempotency keys for HTTP services: a request that is sent twice is done once.
//!
//! [`Idempotency`] is a layer for axum and tower. The first request with a key runs; every later
//! one gets its answer.
//!
//! ```
//! use axum::{Router, routing::post};
//! use handfast_client::idempotency::{Idempotency, Memory};
//!
//! async fn pay() -> &'static str { "paid" }
//! let app: Router = Router::new()
//!     .route("/payments", post(pay))
//!     .layer(Idempotency::new(Memory::new()).caller(["x-api-key"])?);
//! # Ok::<(), handfast_client::idempotency::BadRule>(())
//! ```
//!
//! `docs/reference/idempotency.md` is the manual.
//!
//! # What is stored
//!
//! The answer of every request that ran to its end, errors too. These statuses are not stored, and
//! the request may be tried again under its key: 307 to the same path, 308, 400, 401, 403, 405,
//! 406, 408, 409, 411, 413, 414, 415, 421, 422, 423, 425, 426, 428, 429 and 431. [`Rule::keep`] and
//! [`Rule::retry`] change that, and a service can decide for each answer, with a
//! [`KeyEnd`](crate::wire::KeyEnd) in the extensions of its response.

mod answer;
mod caller;
mod digest;
mod exchange;
mod fingerprint;
mod former_caller;
mod json;
mod memory;
mod node;
mod polling;
#[cfg(feature = "idempotency-redis")]
mod redis;
mod refusal;
mod rule;
mod run;
pub mod sql;
mod store;
mod stream;
pub mod system;
mod work;

use std::{
    pin::Pin,
    sync::{Arc, Once},
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::future::{Either as EitherFuture, MapOk, TryFutureExt as _};
use http_body_util::{Either, Full};
use hyper::{Method, Request, Response, body::Body, header::HeaderName, http::request::Parts};
use tower_layer::Layer;
use tower_service::Service;

#[cfg(feature = "idempotency-redis")]
pub use self::redis::Redis;
use self::{
    caller::{CallerHeaders, Identity},
    exchange::{Answer, Exchange, whole},
    polling::Polled,
    refusal::Refusal,
    rule::Checked,
    stream::{BoxError, Streamed},
};
pub use self::{
    digest::BodyDigest,
    memory::Memory,
    node::Node,
    refusal::as_response,
    rule::{BadRule, IfRunning, Rule},
    run::{Run, StepError},
    store::{Begun, Store, StoreError},
};

const KEY: HeaderName = HeaderName::from_static("idempotency-key");
const NO_CALLER: &str = "it is missing, so the keys of different callers cannot be told apart. \
    Name the headers that identify a caller and stay the same in a retry, as in `caller = \
    [\"x-api-key\"]`; or write `caller = [\"nobody\"]` for one shared set of keys; or give the \
    layer a `user` function";

/// The body of a request as the service gets it: untouched, or read already.
pub type RequestBody<B> = Either<B, Full<Bytes>>;
/// The body of a response: the service's own, one in memory, or one that is kept while it is sent.
pub type ResponseBody<B> = Either<B, Either<Full<Bytes>, Streamed>>;

type UserOf = Arc<dyn Fn(&Parts) -> Option<String> + Send + Sync>;

/// A layer that does each request once. See the [module](self).
///
/// It must be told who sends a request: by [`user`](Self::user), by [`caller`](Self::caller), or by
/// its rules. Adding it to a service panics if [`check`](Self::check) fails.
#[derive(Clone)]
pub struct Idempotency<S> {
    store: S,
    rules: Vec<Arc<Checked>>,
    default: Arc<Checked>,
    /// Rules of which only the routes count.
    exempt: Vec<Arc<Checked>>,
    user: Option<UserOf>,
    /// For the requests whose rule has no `caller`.
    caller: Option<CallerHeaders>,
    /// Warns of the first request for which `user` has no id.
    missing_user: Arc<Once>,
}

crate::debug::by_name!([S] Idempotency<S>);

impl<S: Store> Idempotency<S> {
    /// A layer over a store, with the default [`Rule`].
    pub fn new(store: S) -> Self {
        let default = Checked::new(Rule::default()).expect("the default rule is right");
        Self {
            store,
            rules: Vec::new(),
            default: Arc::new(default),
            exempt: Vec::new(),
            user: None,
            caller: None,
            missing_user: Arc::new(Once::new()),
        }
    }

    /// Adds a rule. Of several that apply to a request, the first one counts. Where none applies,
    /// the default rule does.
    ///
    /// # Errors
    /// A field of the rule is wrong, or an earlier rule applies to all of its requests.
    pub fn rule(mut self, rule: Rule) -> Result<Self, BadRule> {
        let rule = Checked::new(rule)?;
        self.rules.iter().try_for_each(|earlier| rule.check_after(earlier))?;
        self.rules.push(Arc::new(rule));
        Ok(self)
    }

    /// Tells callers apart by the id of the authenticated user, so that a retry with a renewed
    /// token or another cookie gets the stored response. If `user` returns `None` or an empty id,
    /// the headers in [`caller`](Self::caller) apply, or `Authorization` if none are named.
    /// Otherwise no header counts, so the id must be unique across tenants, as in `tenant/id`.
    ///
    /// The layer that authenticates must run first, so add it to the router after this one.
    #[must_use]
    pub fn user(mut self, user: impl Fn(&Parts) -> Option<String> + Send + Sync + 'static) -> Self {
        self.user = Some(Arc::new(user));
        self
    }

    /// Tells callers apart by these headers, where no rule has a [`caller`](Rule::caller) of its
    /// own. They must stay the same in a retry. `["nobody"]` gives all requests one shared set of
    /// keys.
    ///
    /// # Errors
    /// The list has a text that names no header or cookie.
    pub fn caller(
        mut self,
        headers: impl IntoIterator<Item: Into<String>>,
    ) -> Result<Self, BadRule> {
        let names = Vec::from_iter(headers.into_iter().map(Into::into));
        let bad = |why| BadRule { route: String::new(), field: "caller", why };
        self.caller = CallerHeaders::parse(&names).map_err(bad)?;
        Ok(self)
    }

    /// Passes the requests of a [route](Rule::route) on untouched, such as `POST /login`, whatever
    /// their key and the rules say.
    ///
    /// # Errors
    /// The route is empty or wrong.
    pub fn exempt(mut self, route: &str) -> Result<Self, BadRule> {
        if route.is_empty() {
            let why = "an empty route would exempt all requests; give a path".into();
            return Err(BadRule { route: String::new(), field: "route", why });
        }
        self.exempt.push(Checked::new(Rule { route: route.into(), ..Rule::default() })?.into());
        Ok(self)
    }

    /// As [`has_key`], but with the [header](Rule::key_header) that the request's rule names.
    pub fn has_key<B>(&self, request: &Request<B>) -> bool {
        matches!(self.way(request), Way::Exchange(_))
    }
}

impl<S: Clone, H> Layer<H> for Idempotency<S> {
    type Service = IdempotencyService<S, H>;

    fn layer(&self, service: H) -> Self::Service {
        if let Err(why) = self.check() {
            panic!("the layer for idempotency keys cannot start: {why}");
        }
        IdempotencyService { keys: self.clone(), service }
    }
}

/// A service behind [`Idempotency`].
#[derive(Clone)]
pub struct IdempotencyService<S, H> {
    keys: Idempotency<S>,
    service: H,
}

crate::debug::by_name!([S, H] IdempotencyService<S, H>);

/// Whether the layer does this request once: it has a key, and a method that changes something. Its
/// body is then read before it runs, unless it has a [`BodyDigest`]. If rules name other headers
/// than `Idempotency-Key`, use [`Idempotency::has_key`].
pub fn has_key<B>(request: &Request<B>) -> bool {
    changes(request.method()) && request.headers().contains_key(KEY)
}

fn changes(method: &Method) -> bool {
    !method.is_safe() && method != Method::CONNECT
}

/// What becomes of a request.
enum Way {
    Pass,
    Refuse(Refusal, Arc<Checked>),
    Poll(Polled, Arc<Checked>),
    Exchange(Arc<Checked>),
}

impl<S> Idempotency<S> {
    /// Checks that every request that can have a key has a declared caller.
    ///
    /// # Errors
    /// The first rule without a caller. For the requests that no rule matches, its route is empty.
    pub fn check(&self) -> Result<(), BadRule> {
        let has_unmatched = !self.rules.iter().any(|rule| rule.applies_to_all());
        for rule in self.rules.iter().chain(has_unmatched.then_some(&self.default)) {
            let why = match self.named_headers(rule) {
                None if self.user.is_none() => NO_CALLER,
                Some(headers) if headers.is_nobody() && rule.rule.caller_required => {
                    "it is `nobody`, but `caller_required` is set: name a header, or remove that"
                }
                _ => continue,
            };
            let route = rule.rule.route.clone();
            return Err(BadRule { route, field: "caller", why: why.into() });
        }
        Ok(())
    }

    fn named_headers<'a>(&'a self, rule: &'a Checked) -> Option<&'a CallerHeaders> {
        rule.caller.as_ref().or(self.caller.as_ref())
    }

    fn way<B>(&self, request: &Request<B>) -> Way {
        let (method, path) = (request.method(), request.uri().path());
        if let Some(polled) = Polled::read(method, path) {
            let rule = self.rule_of(&polled.method, &polled.path);
            return Way::Poll(polled, rule);
        }
        if self.exempt.iter().any(|route| route.applies(method, path)) {
            return Way::Pass;
        }
        let rule = self.rule_of(method, path);
        if changes(method) && request.headers().contains_key(&rule.key_header) {
            return Way::Exchange(rule);
        }
        match rule.rule.key_required && changes(method) {
            true => Way::Refuse(Refusal::NoKey, rule),
            false => Way::Pass,
        }
    }

    fn caller_of(&self, rule: &Checked, head: &Parts) -> Identity {
        let user = self.user.as_ref().and_then(|user| user(head)).filter(|id| !id.is_empty());
        if self.user.is_some() && user.is_none() && head.headers.contains_key("authorization") {
            self.missing_user.call_once(|| {
                tracing::warn!(
                    "`user` has returned no id for a request with `Authorization`, so its headers \
                     identify the caller: let the layer that authenticates run first"
                );
            });
        }
        let headers = self.named_headers(rule).cloned();
        headers
            .unwrap_or_else(CallerHeaders::authorization)
            .identify(user.as_deref(), &head.headers)
    }

    fn rule_of(&self, method: &Method, path: &str) -> Arc<Checked> {
        let rule = self.rules.iter().find(|rule| rule.applies(method, path));
        Arc::clone(rule.unwrap_or(&self.default))
    }
}

type Own<R, E> = Pin<Box<dyn Future<Output = Answer<R, E>> + Send>>;
type Passed<F, R> = MapOk<F, fn(Response<R>) -> Response<ResponseBody<R>>>;

impl<S, H, B, R> Service<Request<B>> for IdempotencyService<S, H>
where
    S: Store,
    H: Service<Request<RequestBody<B>>, Response = Response<R>> + Clone + Send + 'static,
    H::Future: Send,
    H::Error: Send,
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    R: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = Response<ResponseBody<R>>;
    type Error = H::Error;
    type Future = EitherFuture<Passed<H::Future, R>, Own<R, H::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), H::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let own: Own<R, H::Error> = match self.keys.way(&request) {
            Way::Pass => {
                let answer = self.service.call(request.map(Either::Left));
                let pass: fn(Response<R>) -> _ = |response| response.map(Either::Left);
                return EitherFuture::Left(answer.map_ok(pass));
            }
            Way::Refuse(refusal, rule) => {
                Box::pin(async move { Ok(whole(refusal.under(&rule.rule))) })
            }
            Way::Poll(polled, rule) => {
                let caller = self.keys.caller_of(&rule, &request.into_parts().0);
                let answer = polled.answer(self.keys.store.clone(), rule, caller);
                Box::pin(async move { Ok(whole(answer.await)) })
            }
            Way::Exchange(rule) => {
                let (store, service) = (self.keys.store.clone(), self.service.clone());
                let (head, body) = request.into_parts();
                let caller = self.keys.caller_of(&rule, &head);
                let request = Request::from_parts(head, body);
                Box::pin(Exchange { store, rule, service }.answer(request, caller))
            }
        };
        EitherFuture::Right(own)
    }
}
