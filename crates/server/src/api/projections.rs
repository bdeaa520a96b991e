//! The routes for the progress of projections.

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
            Role::{Operate, Read, Write},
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
        .scoped(Method::GET, "/v1/projections", Read, list)
        .scoped(Method::PUT, "/v1/projections/{name}", Write, report)
        .scoped(Method::DELETE, "/v1/projections/{name}", Operate, remove)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(list, report, remove))]
pub(crate) struct Document;

/// Lists the projections, with how far they are behind.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/projections", operation_id = "list_projections", tag = "projections",
    responses((status = 200, description = "All projections.", body = wire::ProjectionList))
))]
async fn list(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
) -> Result<Json<wire::ProjectionList>, Problem> {
    node.projections().within(&scope).list().await.map(Json)
}

/// Reports the progress of a projection. A version that is live replaces those before it.
#[cfg_attr(feature = "openapi", utoipa::path(
    put, path = "/v1/projections/{name}", operation_id = "report_projection", tag = "projections",
    params(("name" = String, Path, description = "The projection's name.")),
    request_body = wire::ProjectionProgress,
    responses((status = 204, description = "The progress is recorded."))
))]
async fn report(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<StatusCode, Problem> {
    node.projections().within(&scope).report(name, body::json(request).await?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes a projection from the list, until it reports again. Its tables stay.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/projections/{name}", operation_id = "remove_projection",
    tag = "projections",
    params(("name" = String, Path, description = "The projection's name.")),
    responses(
        (status = 204, description = "The projection is removed."),
        (status = 404, description = "There is no such projection.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn remove(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
    _: NoQuery,
) -> Result<StatusCode, Problem> {
    node.projections().within(&scope).remove(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
