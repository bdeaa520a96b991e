//! The node itself: its health, its metrics and the description of its API.

use std::time::Duration;

use axum::{
    extract::State,
    http::{Method, header},
    response::IntoResponse,
};
use handfast_node::coordinator::Coordinator;
use tokio::time::timeout;

use crate::{
    about,
    api::Api,
    http::{
        Problem,
        auth::Role::{Metrics, Read},
        codes,
        door::{Access, Routes},
        errors::Shown,
    },
};

/// The OpenAPI document of this API, as /openapi.json returns it. It is generated from the
/// handlers' documentation by a test, because that code makes every build longer.
pub const DOCUMENT: &str = include_str!("../../openapi.json");

pub(crate) const READY: &str = "ready\n";
pub(crate) const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// How long `/readyz` waits for the reason why the node is not ready.
const REASON_WAIT: Duration = Duration::from_millis(100);

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    let routes = fixed().on(Method::GET, "/metrics", Metrics, metrics);
    routes.on(Method::GET, "/readyz", Access::Everybody, readyz)
}

/// The routes whose answers need no node.
pub(crate) fn fixed<S: Clone + Send + Sync + 'static>() -> Routes<S> {
    Routes::default()
        .scoped(Method::GET, "/openapi.json", Read, openapi)
        .scoped(Method::GET, "/docs/errors.md", Read, errors)
        .on(Method::GET, "/healthz", Access::Everybody, healthz)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(openapi, errors, healthz, readyz, metrics))]
pub(crate) struct Document;

/// The OpenAPI document of this API.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/openapi.json", tag = "node",
    responses((status = 200, description = "OpenAPI 3.1.", content_type = "application/json"))
))]
async fn openapi() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], DOCUMENT)
}

/// All codes that a problem can have.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/docs/errors.md", tag = "node",
    responses((status = 200, description = "A page.", body = String,
        content_type = "text/markdown; charset=utf-8"))
))]
async fn errors() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "text/markdown; charset=utf-8")], codes::markdown())
}

/// Whether the process is running. Needs no token.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/healthz", tag = "node",
    responses((status = 200, description = "The process runs.", body = String))
))]
async fn healthz() -> &'static str {
    "ok\n"
}

/// Whether the node has recovered and accepts transactions, or can forward them to the owner of its
/// cluster. Needs no token.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/readyz", tag = "node",
    responses(
        (status = 200, description = "The node is ready.", body = String),
        (status = 503, description = "The node is not ready.",
            body = handfast_client::wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn readyz(State(api): State<Api>) -> Result<&'static str, Problem> {
    readiness(api.coordinator()).await.map(|()| READY)
}

/// Checks that a node is ready.
pub(crate) async fn readiness(coordinator: &Coordinator) -> Result<(), Problem> {
    if coordinator.is_ready() {
        return Ok(());
    }
    let ownership = coordinator.ownership();
    ownership.check_available()?;
    // Right after the start, the reason depends on resources, which may be down. This answer does
    // not wait for them.
    Err(match timeout(REASON_WAIT, ownership.why_inactive()).await.ok().flatten() {
        Some(why) => Problem::new(&codes::NOT_ALONE, why),
        None => Problem::new(&codes::NOT_READY, "the node is still recovering, or is stopping"),
    })
}

/// The metrics of the node, for Prometheus.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/metrics", tag = "node",
    responses((status = 200, description = "Samples.", body = String,
        content_type = "application/openmetrics-text; version=1.0.0; charset=utf-8"))
))]
async fn metrics(State(api): State<Api>, errors: Shown) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, METRICS_TYPE)], about::metrics(&errors) + &api.metrics().await)
}
