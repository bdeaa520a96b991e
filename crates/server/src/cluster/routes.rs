//! The API of a node in each of its roles. All have the same routes, and share one door's capacity.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use axum::{
    Extension, Router,
    extract::Request,
    http::{HeaderValue, Method, header},
    middleware::Next,
    response::IntoResponse,
};
use handfast_client::wire::ClusterStatus;
use handfast_node::Node;
use tokio::time::timeout;

use super::{
    relay,
    state::{Seat, State},
};
use crate::{
    about,
    api::{
        self,
        audit::{self, Pending},
        cluster, login, system,
    },
    console,
    http::{
        Problem,
        asked::NoQuery,
        auth::Role::{Operate, Read},
        body::Json,
        codes,
        door::{Access, App, Door, REQUEST_ID, Routes},
        errors::Shown,
    },
};

/// The API of a standby.
pub(super) fn of_standby(state: &Arc<State>, door: Door) -> App {
    let for_handler = Arc::clone(state);
    let forward = move |request: Request| relay::at_standby(for_handler, request);
    let routes = api::routes().answered_by(forward).replace(system::fixed()).replace(own(state));
    let routes = routes.replace(login::routes()).and(console::routes());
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
    let (for_handler, for_door) = (Arc::clone(state), Arc::clone(state));
    let handover = async move |Extension(entry), _: NoQuery| {
        hand_over(&for_handler, epoch, entry).await.map(Json)
    };
    let routes =
        api::routes().replace(own(state).on(Method::POST, cluster::HANDOVER, Operate, handover));
    let (routes, door) = (audit::recorded(routes, node), audit::witnessed(door, node));
    let unguarded = routes.unguarded(node.clone());
    let door = door.around(move |id, request, next| {
        Box::pin(relay::at_owner(Arc::clone(&for_door), id.into(), request, next))
    });
    (door.guard(routes.and(console::routes()), node.clone()), unguarded)
}

/// What each node answers about itself.
fn own<S: Clone + Send + Sync + 'static>(state: &Arc<State>) -> Routes<S> {
    let [a, b, c] = [(); 3].map(|()| Arc::clone(state));
    Routes::default()
        .on(Method::GET, "/readyz", Access::Everybody, async move || readiness(&a).await)
        .on(Method::GET, "/metrics", Read, async move |errors: Shown| metrics(&b, errors).await)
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
    if *state.is_leaving.borrow() {
        return Err(not_ready("the node is stopping".into()));
    }
    if let Some(why) = state.why_no_store() {
        return Err(Problem::new(&codes::STORE_UNAVAILABLE, why));
    }
    let ready = match state.node() {
        Some(node) if !state.is_handing_over() => system::readiness(&node).await,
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

/// Ends this node's epoch, and waits for the next one.
async fn hand_over(
    state: &Arc<State>,
    epoch: u32,
    entry: Pending,
) -> Result<ClusterStatus, Problem> {
    if !state.is_handing_over() && state.epoch.load(Relaxed) == epoch {
        let asked = state.has_other().await;
        if !asked.map_err(|why| Problem::new(&codes::STORE_UNAVAILABLE, why))? {
            return Err(Problem::new(&codes::NO_STANDBY, "no other node of the cluster is alive"));
        }
        entry.accept().await;
        state.ending_epoch.send_modify(|ending| *ending = epoch.max(*ending));
    }
    let is_over = |seat: &Seat| match seat {
        Seat::Here(..) | Seat::Elsewhere(_) => state.epoch.load(Relaxed) > epoch,
        Seat::Closed => true,
        Seat::Vacant | Seat::Opening => false,
    };
    let mut seats = state.seat.subscribe();
    // Whatever has come of it, the status says so.
    drop(timeout(state.grace() + state.patience(), seats.wait_for(is_over)).await);
    Ok(state.status().await)
}
