//! Leases of names, under which applications begin sessions without a request.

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
        query_params::NoQuery,
    },
};

pub(crate) const TAKE: &str = "/v1/session-leases";

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    let routes = Routes::default().scoped(Method::POST, TAKE, Write, take_lease);
    routes.scoped(Method::POST, "/v1/session-leases:report", Write, report_decided)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(take_lease, report_decided))]
pub(crate) struct Document;

/// Leases gids and statements, with which an application begins sessions without a request.
///
/// A lease ends by itself. Without one, transactions are opened at the node.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/session-leases", tag = "transactions",
    request_body = wire::TakeSessionLease,
    responses(
        (status = 201, description = "The lease.", body = wire::SessionLease),
        (status = 409, description = "There is no lease now.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
pub(crate) async fn take_lease(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
    request: Request,
) -> Result<(StatusCode, Json<wire::SessionLease>), Problem> {
    let wanted = body::json(request).await?;
    Ok((StatusCode::CREATED, Json(api.transactions().within(&scope).take_lease(wanted).await?)))
}

/// Reports the leased transactions that databases have decided.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/session-leases:report", tag = "transactions",
    request_body = wire::ReportDecided,
    responses((status = 204, description = "It is noted, or the lease has ended."))
))]
async fn report_decided(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
    request: Request,
) -> Result<StatusCode, Problem> {
    api.transactions().within(&scope).report_decided(body::json(request).await?).await?;
    Ok(StatusCode::NO_CONTENT)
}
