//! The routes of a feature, with the access that each one needs.

use std::{convert::Infallible, sync::Arc};

use axum::{
    Router,
    extract::Request,
    handler::Handler,
    http::Method,
    response::Response,
    routing::{MethodFilter, MethodRouter, on},
};
use futures_util::future::BoxFuture;

use crate::http::auth::Role;

/// What a request needs to use a route. A role is needed only if tokens are configured.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// Nothing. Monitoring can use it without a token, and even if there is no free capacity.
    Everybody,
    /// This role.
    Role(Role),
    /// The role of the verb, which follows the last colon of the path.
    Verb(&'static [(&'static str, Role)]),
    /// This role. The route is for shards, nodes and workers, which have their own capacity.
    Peers(Role),
}

impl Access {
    /// The role that a request for this path needs. An unknown verb needs the highest role, because
    /// it may be a known one that is encoded differently.
    pub(crate) fn role(self, path: &str) -> Role {
        match self {
            Self::Everybody => Role::Metrics,
            Self::Role(role) | Self::Peers(role) => role,
            Self::Verb(verbs) => {
                let verb = path.rsplit_once(':').map_or("", |(_, verb)| verb);
                let known = verbs.iter().find(|(name, _)| *name == verb);
                known.map_or(Role::Operate, |(_, role)| *role)
            }
        }
    }
}

impl From<Role> for Access {
    fn from(role: Role) -> Self {
        Self::Role(role)
    }
}

/// The routes of an API, whose handlers share a state.
pub struct Routes<S>(Vec<Route<S>>);

pub(super) struct Route<S> {
    method: Method,
    pub path: &'static str,
    pub access: Access,
    /// Whether the handler keeps a caller within its scope. If not, the door refuses a token that
    /// has one.
    pub is_scoped: bool,
    /// The only verb that its handler takes, if [`Access`] does not say that.
    verb: Option<&'static str>,
    pub handler: MethodRouter<S, Infallible>,
}

/// A handler without its type. Otherwise axum's layers are compiled once for each route, and for
/// each layer the compiler proves again that the handler's whole future is `Send`.
#[derive(Clone)]
struct AnyHandler<S>(Arc<dyn Fn(Request, S) -> BoxFuture<'static, Response> + Send + Sync>);

impl<S> AnyHandler<S> {
    fn new<H: Handler<T, S>, T>(handler: H) -> Self {
        Self(Arc::new(move |request, state| Box::pin(handler.clone().call(request, state))))
    }
}

impl<S: Clone + 'static> Handler<(), S> for AnyHandler<S> {
    type Future = BoxFuture<'static, Response>;

    fn call(self, request: Request, state: S) -> Self::Future {
        self.0(request, state)
    }
}

/// A route without its handler.
#[derive(Clone)]
pub(crate) struct Way {
    pub method: Method,
    pub path: &'static str,
    pub access: Access,
}

impl<S> Route<S> {
    pub(super) fn way(&self) -> Way {
        Way { method: self.method.clone(), path: self.path, access: self.access }
    }
}

/// A request that an API accepts, and the role that it needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The method.
    pub method: Method,
    /// The path as in the documentation of the API, with its verb.
    pub path: String,
    /// The lowest role that may send it; `None` if it needs no token.
    pub role: Option<Role>,
}

impl<S> Default for Routes<S> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    /// Adds a route. A token with a scope may not use it.
    ///
    /// # Panics
    /// The method is not one of the standard methods of HTTP.
    pub fn on<H: Handler<T, S>, T: 'static>(
        self,
        method: Method,
        path: &'static str,
        access: impl Into<Access>,
        handler: H,
    ) -> Self {
        self.add(method, path, access.into(), false, AnyHandler::new(handler))
    }

    /// Adds a route that a token with a scope may use, too. Its handler takes `Extension<Scope>`,
    /// and neither does nor shows anything outside it.
    pub(crate) fn scoped<H: Handler<T, S>, T: 'static>(
        self,
        method: Method,
        path: &'static str,
        access: impl Into<Access>,
        handler: H,
    ) -> Self {
        self.add(method, path, access.into(), true, AnyHandler::new(handler))
    }

    fn add(
        mut self,
        method: Method,
        path: &'static str,
        access: Access,
        is_scoped: bool,
        handler: AnyHandler<S>,
    ) -> Self {
        let filter = MethodFilter::try_from(method.clone()).expect("a method of HTTP's own");
        let handler = on(filter, handler);
        self.0.push(Route { method, path, access, is_scoped, verb: None, handler });
        self
    }

    /// Lists the last route with this verb.
    pub(crate) fn with_verb(mut self, verb: &'static str) -> Self {
        self.0.last_mut().into_iter().for_each(|route| route.verb = Some(verb));
        self
    }

    /// Adds the routes of another feature.
    pub fn and(mut self, others: Self) -> Self {
        self.0.extend(others.0);
        self
    }

    /// Puts other routes in the place of those with the same method and path.
    pub(crate) fn replace(mut self, others: Self) -> Self {
        let is_same = |a: &Route<S>, b: &Route<S>| a.method == b.method && a.path == b.path;
        self.0.retain(|old| !others.0.iter().any(|new| is_same(old, new)));
        self.and(others)
    }

    /// The same routes with the same access, but all with one handler.
    pub(crate) fn answered_by<H: Handler<T, ()>, T: 'static>(self, handler: H) -> Routes<()> {
        let handler = AnyHandler::new(handler);
        self.0.into_iter().fold(Routes::default(), |routes, old| {
            routes.add(old.method, old.path, old.access, old.is_scoped, handler.clone())
        })
    }

    /// The same routes, each with the handler that `wrap` makes of its own.
    pub(crate) fn wrapped(self, wrap: impl Fn(Way, MethodRouter<S>) -> MethodRouter<S>) -> Self {
        let wrapped =
            |route: Route<S>| Route { handler: wrap(route.way(), route.handler), ..route };
        Self(self.0.into_iter().map(wrapped).collect())
    }

    /// The handlers without any check, for requests that have passed a door already.
    pub(crate) fn unguarded(&self, state: S) -> Router {
        let routes = self.0.iter().map(|route| (route.path, route.handler.clone()));
        let router = routes.fold(Router::new(), |all, (path, handler)| all.route(path, handler));
        router.with_state(state)
    }

    /// All requests that the API accepts.
    pub fn listed(&self) -> Vec<Listed> {
        let listed = self.0.iter().flat_map(|Route { method, path, access, verb, .. }| {
            // `{*name}` can contain slashes; the documentation has no such thing.
            let path = path.replace("{*", "{") + &verb.map_or(String::new(), |it| format!(":{it}"));
            let one = |path: String, role| Listed { method: method.clone(), path, role };
            match access {
                Access::Everybody => vec![one(path, None)],
                Access::Role(role) | Access::Peers(role) => vec![one(path, Some(*role))],
                Access::Verb(verbs) => {
                    let verbs = verbs.iter();
                    verbs.map(|(verb, role)| one(format!("{path}:{verb}"), Some(*role))).collect()
                }
            }
        });
        listed.collect()
    }

    /// Only the routes that a token with a scope may use.
    pub(crate) fn only_scoped(mut self) -> Self {
        self.0.retain(|route| route.is_scoped || matches!(route.access, Access::Everybody));
        self
    }

    pub(super) fn into_iter(self) -> impl Iterator<Item = Route<S>> {
        self.0.into_iter()
    }
}
