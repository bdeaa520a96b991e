//! The schemas of events: checked when they are registered, and applied at appends and reads.

mod apply;
mod cancel;
mod history;
mod registry;

use axum::{
    extract::{Request, State},
    http::Method,
};
use handfast_client::wire;
use handfast_schema::Declared;

pub(crate) use self::{apply::Schemas, registry::Registry};
use crate::{
    events::Events,
    features::Api,
    http::{
        Problem,
        asked::{Asked, Nothing},
        auth::Role::{Operate, Read},
        body::{self, Json},
        codes,
        door::Routes,
        path_param::PathParam,
    },
};

pub(crate) fn routes() -> Routes<Api> {
    Routes::default()
        .on(Method::GET, "/v1/schemas", Read, list)
        .on(Method::POST, "/v1/schemas", Operate, add)
        .on(Method::POST, "/v1/schemas:check", Read, check)
        .on(Method::GET, "/v1/schemas/{*type}", Read, show)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(list, add, check, show))]
pub(crate) struct Document;

/// Lists the event types that have a schema.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/schemas", operation_id = "list_schemas", tag = "schemas",
    responses((status = 200, description = "All of them.", body = wire::SchemaList))
))]
async fn list(State(events): State<Events>, _: Asked<Nothing>) -> Json<wire::SchemaList> {
    let all = events.schemas().now();
    let schemas = all.0.iter().map(|(name, versions)| (name.clone(), versions.last() as u32));
    Json(wire::SchemaList { schemas: schemas.collect() })
}

/// Shows all versions of an event type.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/schemas/{type}", operation_id = "show_schema", tag = "schemas",
    params(("type" = String, Path, description = "The event type, percent-encoded.")),
    responses((status = 200, description = "The schema.", body = wire::EventSchema))
))]
async fn show(
    State(events): State<Events>,
    PathParam(event_type): PathParam,
    _: Asked<Nothing>,
) -> Result<Json<Declared>, Problem> {
    let schemas = events.schemas().now();
    let versions = schemas.with(&event_type, 1);
    let versions = versions.map_err(|why| Problem::new(&codes::NO_SUCH_SCHEMA, why))?;
    let versions = versions.all().cloned().collect();
    Ok(Json(Declared { event_type, compatibility: Default::default(), versions }))
}

/// Registers those versions that are new: all of them, or none. The same can be sent again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/schemas", operation_id = "add_schema", tag = "schemas",
    request_body = wire::EventSchema,
    responses((status = 200, description = "They are registered.", body = wire::AcceptedSchema))
))]
async fn add(
    State(events): State<Events>,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Json<wire::AcceptedSchema>, Problem> {
    registry::offer(events, body::json(request).await?, true).await.map(Json)
}

/// Checks a schema against the registered versions and stored events, and registers nothing.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/schemas:check", operation_id = "check_schema", tag = "schemas",
    request_body = wire::EventSchema,
    responses((status = 200, description = "It would be taken.", body = wire::AcceptedSchema))
))]
async fn check(
    State(events): State<Events>,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Json<wire::AcceptedSchema>, Problem> {
    registry::offer(events, body::json(request).await?, false).await.map(Json)
}
