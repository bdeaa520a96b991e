//! Snapshots: the state that a program has computed from a stream, kept to save it time. They are a
//! cache, and may be gone at any moment.

mod files;

use axum::{
    extract::{Request, State},
    http::{Method, StatusCode},
};
use handfast_client::wire;

pub(crate) use self::files::Snapshots;
use crate::{
    events::Events,
    features::Api,
    http::{
        Problem,
        asked::{Asked, Nothing},
        auth::Role::{Read, Write},
        body::{self, Json},
        codes,
        door::Routes,
        path_param::PathParam,
    },
};

pub(crate) fn routes() -> Routes<Api> {
    const SNAPSHOT: &str = "/v1/snapshots/{*stream}";
    Routes::default()
        .on(Method::GET, SNAPSHOT, Read, show)
        .on(Method::PUT, SNAPSHOT, Write, keep)
        .on(Method::DELETE, SNAPSHOT, Write, remove)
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
    State(events): State<Events>,
    PathParam(stream): PathParam,
    _: Asked<Nothing>,
) -> Result<Json<wire::Snapshot>, Problem> {
    let owner = events.clone();
    let found = events.read(move |store| owner.snapshots().read(store, &stream)).await?;
    found.map(Json).ok_or_else(|| Problem::new(&codes::NO_SUCH_SNAPSHOT, "the stream has none"))
}

/// Replaces the snapshot of a stream.
#[cfg_attr(feature = "openapi", utoipa::path(
    put, path = "/v1/snapshots/{stream}", operation_id = "keep_snapshot", tag = "snapshots",
    params(("stream" = String, Path, description = "The stream's name, percent-encoded.")),
    request_body = wire::Snapshot,
    responses((status = 204, description = "It is kept, though not synced."))
))]
async fn keep(
    State(events): State<Events>,
    PathParam(stream): PathParam,
    _: Asked<Nothing>,
    request: Request,
) -> Result<StatusCode, Problem> {
    let (snapshot, owner) = (body::json(request).await?, events.clone());
    events.read(move |store| owner.snapshots().keep(store, &stream, &snapshot)).await??;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes the snapshot of a stream.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/snapshots/{stream}", operation_id = "remove_snapshot", tag = "snapshots",
    params(("stream" = String, Path, description = "The stream's name, percent-encoded.")),
    responses((status = 204, description = "The stream has none."))
))]
async fn remove(
    State(events): State<Events>,
    PathParam(stream): PathParam,
    _: Asked<Nothing>,
) -> Result<StatusCode, Problem> {
    let owner = events.clone();
    events.read(move |_| owner.snapshots().remove(&stream)).await?.map_err(files::unwritten)?;
    Ok(StatusCode::NO_CONTENT)
}
