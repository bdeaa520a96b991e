//! The second port of a proxy, for operators: its keys, their backup and their hold after a
//! restore, its metrics and a health check.

use std::sync::Arc;

use axum::{
    http::{Method, header},
    response::IntoResponse,
};
use handfast_node::keys::Keys;
use prometheus_client::{encoding::text::encode, registry::Registry};

use crate::{
    api::{backup, keys},
    http::{
        auth::{Auth, Role::Read},
        door::{Access, App, Door, Routes},
        room::Room,
    },
};

/// Most connections, and most requests at once.
const CONNECTIONS_MAX: usize = 64;
/// Longest body of a request.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The capacity of the port.
pub(super) fn room() -> Room {
    Room::new(CONNECTIONS_MAX, CONNECTIONS_MAX, 0)
}

/// The API. Without keys of its own, the proxy keeps them at a node, which shows them.
pub(super) fn app(keys: Option<Keys>, metrics: Registry) -> App {
    // The port is open to this machine only.
    let door = Door::new(Auth::new(Vec::new(), true), room(), BODY_BYTES_MAX);
    match keys {
        Some(keys) => {
            let of_keys = keys::routes().and(backup::routes_of(Keys::context));
            let of_keys = of_keys.and(super::hold::routes(&keys));
            door.guard(routes(metrics).and(of_keys), keys)
        }
        None => door.guard(routes(metrics), ()),
    }
}

fn routes<S: Clone + Send + Sync + 'static>(metrics: Registry) -> Routes<S> {
    let metrics = Arc::new(metrics);
    Routes::default()
        .on(Method::GET, "/metrics", Read, async move || text(&metrics))
        .on(Method::GET, "/healthz", Access::Everybody, async || "ok\n")
        .on(Method::GET, "/readyz", Access::Everybody, async || "ready\n")
}

/// The metrics for Prometheus.
fn text(metrics: &Registry) -> impl IntoResponse + use<> {
    let mut text = String::new();
    // Writing to a string does not fail.
    let _ = encode(&mut text, metrics);
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], text)
}
