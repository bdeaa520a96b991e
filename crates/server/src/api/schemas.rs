//! The routes of the schemas of events.

use axum::{
    Extension,
    extract::{Request, State},
    http::Method,
};
use handfast_client::wire;
use handfast_schema::Declared;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{
            Role::{Operate, Read},
            Scope,
        },
        body::{self, Json},
        door::Routes,
        path_param::PathParam,
        query_params::NoQuery,
    },
};

pub(crate) fn routes() -> Routes<Api> {
    Routes::default()
        .scoped(Method::GET, "/v1/schemas", Read, list)
        .scoped(Method::POST, "/v1/schemas", Operate, add)
        .scoped(Method::POST, "/v1/schemas:check", Read, check)
        .scoped(Method::GET, "/v1/schemas/{*type}", Read, show)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(list, add, check, show))]
pub(crate) struct Document;

/// Lists the event types that have a schema.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/schemas", operation_id = "list_schemas", tag = "schemas",
    responses((status = 200, description = "All schemas.", body = wire::SchemaList))
))]
async fn list(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
) -> Result<Json<wire::SchemaList>, Problem> {
    node.events().within(&scope).list_schemas().await.map(Json)
}

/// Shows all versions of an event type.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/schemas/{type}", operation_id = "show_schema", tag = "schemas",
    params(("type" = String, Path, description = "The event type, percent-encoded.")),
    responses((status = 200, description = "The schema.", body = wire::EventSchema))
))]
async fn show(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(event_type): PathParam,
    _: NoQuery,
) -> Result<Json<Declared>, Problem> {
    node.events().within(&scope).show_schema(event_type).await.map(Json)
}

/// Registers those versions that are new: all of them, or none. The same can be sent again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/schemas", operation_id = "add_schema", tag = "schemas",
    request_body = wire::EventSchema,
    responses((status = 200, description = "Registered.", body = wire::AcceptedSchema))
))]
async fn add(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::AcceptedSchema>, Problem> {
    node.events().within(&scope).add_schema(body::json(request).await?).await.map(Json)
}

/// Checks a schema against the registered versions and stored events, and registers nothing.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/schemas:check", operation_id = "check_schema", tag = "schemas",
    request_body = wire::EventSchema,
    responses((status = 200, description = "It would be accepted.", body = wire::AcceptedSchema))
))]
async fn check(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::AcceptedSchema>, Problem> {
    node.events().within(&scope).check_schema(body::json(request).await?).await.map(Json)
}
