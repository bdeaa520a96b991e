//! Consistent cuts, which applications read in their own connections.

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
        auth::{Role::Write, Scope},
        body::{self, Json},
        door::Routes,
        path_param::PathParam,
        query_params::NoQuery,
    },
};

/// The routes, and the roles that they need. A cut holds writers for a moment, so it is no read.
pub(crate) fn routes() -> Routes<Api> {
    let routes = Routes::default().scoped(Method::POST, "/v1/cuts", Write, take_cut);
    routes.scoped(Method::DELETE, "/v1/cuts/{id}", Write, release_cut)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(take_cut, release_cut))]
pub(crate) struct Document;

/// Takes a consistent cut of several resources, for an application to read in its own connections.
///
/// Every transaction is in the cut wholly or not at all, and every one that was answered before is
/// in it. PostgreSQL and the event store can share a snapshot; other resources are refused.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/cuts", tag = "transactions",
    request_body = wire::TakeCut,
    responses((status = 201, description = "The cut, and how to join it.", body = wire::Cut))
))]
async fn take_cut(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
    request: Request,
) -> Result<(StatusCode, Json<wire::Cut>), Problem> {
    let wanted: wire::TakeCut = body::json(request).await?;
    Ok((StatusCode::CREATED, Json(api.transactions().within(&scope).take_cut(wanted).await?)))
}

/// Releases a cut. Connections that have joined it keep their snapshot.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/cuts/{id}", tag = "transactions",
    params(("id" = String, Path, description = "The cut's `id`.")),
    responses((status = 204, description = "It is released, now or before."))
))]
async fn release_cut(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(id): PathParam,
    _: NoQuery,
) -> Result<StatusCode, Problem> {
    api.transactions().within(&scope).release_cut(&id).await?;
    Ok(StatusCode::NO_CONTENT)
}
