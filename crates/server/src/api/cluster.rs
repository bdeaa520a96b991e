//! The cluster's routes, as a node on a data directory answers them. A node with a store replaces
//! their handlers.

use axum::{extract::State, http::Method};
use handfast_client::wire;
use handfast_participants::http::host_name;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::Role::{Operate, Read},
        body::Json,
        codes,
        door::Routes,
        query_params::NoQuery,
    },
};

pub(crate) const STATUS: &str = "/v1/cluster";
pub(crate) const HANDOVER: &str = "/v1/cluster:handover";
pub(crate) const SPREAD: &str = "/v1/cluster:spread";

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    let routes = Routes::default().scoped(Method::GET, STATUS, Read, status);
    routes.on(Method::POST, HANDOVER, Operate, handover).on(Method::POST, SPREAD, Operate, spread)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(status, handover, spread))]
pub(crate) struct Document;

/// The nodes, the owner and the store, as this node sees them.
///
/// Each node answers by itself, also while the store is down.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/cluster", operation_id = "cluster_status", tag = "node",
    responses((status = 200, description = "The cluster.", body = wire::ClusterStatus))
))]
async fn status(State(api): State<Api>) -> Json<wire::ClusterStatus> {
    let mut status = wire::ClusterStatus::default();
    status.cluster = Some(api.storage().cluster().to_string());
    status.node = host_name();
    status.role = wire::NodeRole::Owner;
    status.owner = Some(status.node.clone());
    Json(status)
}

/// Tells the owner to hand over to a standby, and to become a standby itself.
///
/// Requests wait meanwhile. If this is sent again, the next owner hands over too.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/cluster:handover", operation_id = "cluster_handover", tag = "node",
    responses((status = 200, body = wire::ClusterStatus,
        description = "The cluster once it has a new owner, or after the wait for one."))
))]
async fn handover(State(api): State<Api>, _: NoQuery) -> Result<(), Problem> {
    api.coordinator().ownership().check().await?;
    Err(Problem::new(&codes::NO_STANDBY, "this node runs on a data directory, and has no standby")
        .cure("Move it into a store first: see docs/how-to/cluster.md."))
}

/// Spreads transactions and idempotency keys over all nodes.
///
/// Requests wait meanwhile. It changes the format of the store, and cannot be undone. A cluster
/// that is spread stays as it is.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/cluster:spread", operation_id = "cluster_spread", tag = "node",
    responses((status = 200, body = wire::ClusterStatus,
        description = "The cluster once its nodes have their shares, or after the wait for that."))
))]
async fn spread(State(api): State<Api>, _: NoQuery) -> Result<(), Problem> {
    api.coordinator().ownership().check().await?;
    Err(Problem::new(&codes::NOT_SPREAD, "this node runs on a data directory")
        .cure("Move it into a store first: see docs/how-to/cluster.md."))
}
