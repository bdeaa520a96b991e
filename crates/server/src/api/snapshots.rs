//! The routes of snapshots.

use axum::{
    Extension,
    extract::{Request, State},
    http::{Method, StatusCode},
};
use handfast_client::wire;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{
            Role::{Read, Write},
            Scope,
        },
        body::{self, Json},
        door::Routes,
        path_param::PathParam,
        query_params::NoQuery,
    },
};

pub(crate) fn routes() -> Routes<Api> {
    const SNAPSHOT: &str = "/v1/snapshots/{*stream}";
    Routes::default()
        .scoped(Method::GET, SNAPSHOT, Read, show)
        .scoped(Method::PUT, SNAPSHOT, Write, keep)
        .scoped(Method::DELETE, SNAPSHOT, Write, remove)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(show, keep, remove))]
pub(crate) struct Document;

/// Reads the snapshot of a stream, if the events that it was computed from are still there.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/snapshots/{stream}", operation_id = "read_snapshot", tag = "snapshots",
    params(("stream" = String, Path, description = "The stream's name, percent-encoded.")),
    responses((status = 200, description = "The snapshot.", body = wire::Snapshot))
))]
async fn show(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(stream): PathParam,
    _: NoQuery,
) -> Result<Json<wire::Snapshot>, Problem> {
    node.events().within(&scope).read_snapshot(stream).await.map(Json)
}

/// Replaces the snapshot of a stream.
#[cfg_attr(feature = "openapi", utoipa::path(
    put, path = "/v1/snapshots/{stream}", operation_id = "keep_snapshot", tag = "snapshots",
    params(("stream" = String, Path, description = "The stream's name, percent-encoded.")),
    request_body = wire::Snapshot,
    responses((status = 204, description = "The snapshot is stored, but not synced."))
))]
async fn keep(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(stream): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<StatusCode, Problem> {
    node.events().within(&scope).keep_snapshot(stream, body::json(request).await?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes the snapshot of a stream.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/snapshots/{stream}", operation_id = "remove_snapshot", tag = "snapshots",
    params(("stream" = String, Path, description = "The stream's name, percent-encoded.")),
    responses((status = 204, description = "The stream has no snapshot."))
))]
async fn remove(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(stream): PathParam,
    _: NoQuery,
) -> Result<StatusCode, Problem> {
    node.events().within(&scope).remove_snapshot(stream).await?;
    Ok(StatusCode::NO_CONTENT)
}
