//! The API of a node in each of its roles. All have the same routes, and share one door's capacity.

use std::sync::Arc;

use axum::{
    Extension, Router,
    extract::Request,
    http::{HeaderMap, HeaderValue, Method, header},
    middleware::Next,
    response::IntoResponse,
};
use handfast_node::Node;

use super::{
    calls, commands,
    leases::VersionCheck,
    peer::{ALL_PARTS, HOP},
    relay,
    state::State,
};
use crate::{
    about,
    api::{self, Part, audit, cluster, login, session_leases, sign_on, system},
    console,
    http::{
        Problem,
        auth::Role::{Metrics, Operate, Read, Write},
        body::Json,
        codes,
        door::{Access, App, Door, REQUEST_ID, Routes},
        errors::Shown,
        query_params::NoQuery,
    },
};

/// The API of a standby.
pub(super) fn of_standby(state: &Arc<State>, door: Door) -> App {
    let for_handler = Arc::clone(state);
    let forward = move |request: Request| relay::at_standby(for_handler, request);
    let routes = api::routes().answered_by(forward).replace(system::fixed()).replace(own(state));
    let routes = routes.replace(login::routes()).replace(sign_on::routes()).and(console::routes());
    let routes = routes.and(calls::routes(state, &door));
    let door = door.around(|id: &str, mut request: Request, next: Next| {
        if let Ok(id) = HeaderValue::from_str(id) {
            request.headers_mut().insert(REQUEST_ID, id);
        }
        Box::pin(next.run(request))
    });
    door.guard(routes, ())
}

/// The API of the owner, and the same without the door.
pub(super) fn of_owner(state: &Arc<State>, door: Door, node: &Node, epoch: u32) -> (App, Router) {
    let [a, b, for_door] = [(); 3].map(|()| Arc::clone(state));
    let handover = async move |Extension(entry), _: NoQuery| {
        commands::hand_over(&a, epoch, entry).await.map(Json)
    };
    let spread = async move |Extension(entry), _: NoQuery| {
        commands::spread(&b, epoch, entry).await.map(Json)
    };
    let (for_leases, versions) = (Arc::clone(state), Arc::new(VersionCheck::default()));
    let take_lease = async move |api, scope, no_query, request| {
        versions.refuse_older_nodes(&for_leases).await?;
        session_leases::take_lease(api, scope, no_query, request).await
    };
    let own = own(state).scoped(Method::POST, session_leases::TAKE, Write, take_lease);
    let own = own.on(Method::POST, cluster::HANDOVER, Operate, handover);
    let routes = api::routes().replace(own.on(Method::POST, cluster::SPREAD, Operate, spread));
    let routes = audit::recorded(routes, &Part::Node(node.clone()));
    let (door, calls) = (audit::witnessed(door.clone(), node), calls::routes(state, &door));
    let unguarded = routes.unguarded(node.clone());
    let door = door.around(move |id, request, next| {
        Box::pin(relay::at_owner(Arc::clone(&for_door), id.into(), request, next))
    });
    (door.guard(routes.and(console::routes()).and(calls), node.clone()), unguarded)
}

/// The API of a share. It has no door, since its requests come through the owner's or a standby's.
pub(super) fn of_share(share: Part) -> Router {
    audit::recorded(api::of_share(), &share).unguarded(share)
}

/// What each node answers about itself.
fn own<S: Clone + Send + Sync + 'static>(state: &Arc<State>) -> Routes<S> {
    let [a, b, c] = [(); 3].map(|()| Arc::clone(state));
    // Another node asks about the owner, and a balancer about the whole node.
    let ready = async move |headers: HeaderMap| {
        if let Some(fault) = headers.contains_key(ALL_PARTS).then(|| a.store_fault()).flatten() {
            return Err(fault);
        }
        if !headers.contains_key(HOP) {
            share_readiness(&a).await?;
        }
        readiness(&a).await
    };
    Routes::default()
        .on(Method::GET, "/readyz", Access::Everybody, ready)
        .on(Method::GET, "/metrics", Metrics, async move |errors: Shown| metrics(&b, errors).await)
        .scoped(Method::GET, cluster::STATUS, Read, async move || Json(c.status().await))
        .and(api::config::routes_of(&state.reloader))
}

async fn metrics(state: &Arc<State>, errors: Shown) -> impl IntoResponse + use<> {
    (
        [(header::CONTENT_TYPE, system::METRICS_TYPE)],
        about::metrics(&errors) + &state.metrics().await,
    )
}

/// A node stays ready during a take-over, because requests wait for its end.
async fn readiness(state: &State) -> Result<&'static str, Problem> {
    let not_ready = |why: String| Problem::new(&codes::NOT_READY, why);
    if *state.shutdown.is_leaving.borrow() {
        return Err(not_ready("the node is stopping".into()));
    }
    if let Some(why) = state.why_no_store() {
        return Err(Problem::new(&codes::STORE_UNAVAILABLE, why));
    }
    let ready = match state.node() {
        Some(node) if !state.is_handing_over() => system::readiness(node.coordinator()).await,
        Some(_) => Ok(()),
        None => Err(not_ready("no owner is known".into())),
    };
    match (ready, state.why_no_owner()) {
        (Ok(()), _) => Ok(system::READY),
        (Err(problem), _) if problem.wire().code != codes::NOT_READY.name => Err(problem),
        (Err(_), None) => Ok(system::READY),
        (Err(problem), Some(_)) if state.node().is_some() => Err(problem),
        (Err(_), Some(why)) => Err(not_ready(format!("no owner can be reached: {why}"))),
    }
}

/// A node stays ready while it gets a new share, because it forwards all requests meanwhile.
async fn share_readiness(state: &State) -> Result<(), Problem> {
    if *state.shutdown.is_stopping.borrow() {
        return Err(Problem::new(&codes::NOT_READY, "the node is stopping"));
    }
    if state.is_spread()
        && state.routing.key_blocks.get().is_none()
        && state.why_no_store().is_none()
    {
        return Err(Problem::new(&codes::NOT_READY, "the node has not got its share yet"));
    }
    let Some(share) = state.share() else { return Ok(()) };
    match system::readiness(share.coordinator()).await {
        Err(problem) if problem.wire().code == codes::NOT_ALONE.name => Err(problem),
        _ => Ok(()),
    }
}
