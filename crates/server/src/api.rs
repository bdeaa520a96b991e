//! The API of a node. This is the only list of all its features.
//!
//! A feature's file has its routes, their handlers and their part of the document. A request first
//! passes the [`door`](crate::http::door). Then its handler reads it, calls the node, and answers.
//! The node checks the request, and whether it may act.

pub(crate) mod audit;
pub(crate) mod backup;
mod clock;
pub(crate) mod cluster;
pub(crate) mod config;
mod credentials;
mod cuts;
mod events;
mod flows;
mod groups;
pub(crate) mod keys;
mod locks;
pub(crate) mod login;
mod loss;
mod overview;
mod part;
mod peers;
mod projections;
mod resources;
mod sagas;
mod schemas;
mod search;
pub(crate) mod session_leases;
pub(crate) mod sign_on;
mod snapshots;
mod subjects;
mod suspensions;
pub(crate) mod system;
mod transactions;
mod workers;

use handfast_node::{Node, config::Config};

pub(crate) use self::part::Part;
pub use self::system::DOCUMENT;
use crate::http::{
    auth::Auth,
    body::Bound,
    door::{App, Door, Listed, Routes},
    room::Room,
};

/// What the handlers of all features share.
pub(crate) type Api = Node;

/// The longest body that the handler of this path takes, for a node that reads it in its place.
pub(crate) fn body_bound(path: &str, Bound(usual): Bound) -> Bound {
    // A client may encode the colon.
    let completes = [":complete", "%3Acomplete", "%3acomplete"].iter().any(|it| path.ends_with(it));
    Bound(match path {
        events::APPEND => usual.max(events::BODY_BYTES_MAX),
        _ if completes && path.starts_with("/v1/keys/") => usual.max(keys::COMPLETE_BYTES_MAX),
        _ => usual,
    })
}

struct Feature {
    routes: fn() -> Routes<Api>,
    #[cfg(feature = "openapi")]
    document: fn() -> utoipa::openapi::OpenApi,
}

/// The features, by their modules.
macro_rules! features {
    ($($feature:ident),*) => {
        [$(Feature {
            routes: $feature::routes,
            #[cfg(feature = "openapi")]
            document: <$feature::Document as utoipa::OpenApi>::openapi,
        }),*]
    };
}

const ALL: &[Feature] = &features![
    transactions,
    session_leases,
    cuts,
    sagas,
    suspensions,
    workers,
    locks,
    keys,
    events,
    groups,
    flows,
    schemas,
    subjects,
    snapshots,
    projections,
    overview,
    clock,
    resources,
    search,
    loss,
    audit,
    peers,
    backup,
    cluster,
    config,
    login,
    sign_on,
    system
];

/// The whole API of a node, for callers on the network. It takes as many requests at once as are
/// configured, or as the process's limit of open files allows.
pub fn router(node: &Node, config: &Config) -> App {
    let room = Room::of(config);
    let auth = Auth::of(config);
    login::keep_ended_logins(&auth, node);
    guarded(node, door(config, auth, room), routes(), room)
}

/// As [`router`], with the tokens that `reloader` has at the time of each request.
pub(crate) fn reloading_router(node: &Node, reloader: &crate::reload::Reloader) -> App {
    let (config, routes) = (reloader.config(), routes().replace(config::routes_of(reloader)));
    let room = Room::of(&config);
    login::keep_ended_logins(&reloader.tokens().now(), node);
    guarded(
        node,
        door(&config, Auth::of(&config), room).with_tokens(reloader.tokens()),
        routes,
        room,
    )
}

/// The whole API of a node, for callers in the same process. They need no token and have every
/// role, so it must not be served on a port. The configured limits of requests apply.
pub fn in_process_router(node: &Node, config: &Config) -> App {
    let room = Room::in_process(config);
    guarded(node, door(config, Auth::new(Vec::new(), false), room), routes(), room)
}

fn guarded(node: &Node, door: Door, mut routes: Routes<Api>, room: Room) -> App {
    if node.sagas().allows_replacing() {
        routes = routes.replace(login::routes_in_development());
    }
    node.coordinator().limit_queue(room.requests);
    let routes = audit::recorded(routes, &Part::Node(node.clone())).and(crate::console::routes());
    audit::witnessed(door, node).guard(routes, node.clone())
}

/// A door with the configured limits.
pub(crate) fn door(config: &Config, auth: Auth, room: Room) -> Door {
    Door::new(auth, room, config.limits.body_bytes_max).with_memory(config.limits.memory_bytes_max)
}

/// Every request that a node answers, with the role that it needs.
pub fn listed() -> Vec<Listed> {
    routes().listed()
}

/// Those of [`listed`] that a token with a scope may send.
pub fn listed_for_scopes() -> Vec<Listed> {
    routes().only_scoped().listed()
}

pub(crate) fn routes() -> Routes<Api> {
    ALL.iter().fold(Routes::default(), |all, feature| all.and((feature.routes)()))
}

/// The routes that a share of a spread cluster answers.
pub(crate) fn of_share() -> Routes<Part> {
    transactions::of_one()
        .and(sagas::of_run())
        .and(keys::routes())
        .and(peers::routes())
        .and(workers::of_worker())
}

/// Generates the OpenAPI document.
#[cfg(feature = "openapi")]
pub fn document() -> String {
    let document = crate::http::openapi::document(ALL.iter().map(|feature| (feature.document)()));
    document.to_pretty_json().expect("the document has text keys only") + "\n"
}
