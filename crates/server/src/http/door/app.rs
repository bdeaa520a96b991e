//! An API that is ready to be served.

use std::sync::Arc;

use axum::{Router, extract::Request};
use parking_lot::RwLock;
use tower::{ServiceExt as _, service_fn};

/// An API with all checks, ready to be served.
#[derive(Clone)]
pub struct App(Routing);

#[derive(Clone)]
enum Routing {
    Fixed(Router),
    Switched(Switch),
}

/// Replaces the routes of an [`App`] while it is served. Running requests keep theirs.
#[derive(Clone)]
pub(crate) struct Switch(Arc<RwLock<Router>>);

impl App {
    pub(in crate::http) fn new(router: Router) -> Self {
        Self(Routing::Fixed(router))
    }

    /// Passes all requests to another service, which checks them itself.
    pub(crate) fn of_proxy(router: Router) -> Self {
        Self::new(router)
    }

    /// The routes for the next request.
    pub(crate) fn routes(&self) -> Router {
        match &self.0 {
            Routing::Fixed(router) => router.clone(),
            Routing::Switched(switch) => switch.0.read().clone(),
        }
    }
}

impl Switch {
    pub fn new(app: &App) -> Self {
        Self(Arc::new(RwLock::new(app.routes())))
    }

    pub fn app(&self) -> App {
        App(Routing::Switched(self.clone()))
    }

    pub fn set(&self, app: &App) {
        let routes = app.routes();
        *self.0.write() = routes;
    }
}

impl From<App> for Router {
    fn from(app: App) -> Self {
        if let Routing::Fixed(router) = app.0 {
            return router;
        }
        let serve = service_fn(move |request: Request| app.routes().oneshot(request));
        Self::new().fallback_service(serve)
    }
}
