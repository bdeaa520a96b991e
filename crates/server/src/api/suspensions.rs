//! Suspensions of sagas, steps and resources.

use axum::{
    Extension,
    extract::{Request, State},
    http::Method,
};
use handfast_client::wire;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{
            Caller,
            Role::{Operate, Read},
            Scope,
        },
        body::{self, Json},
        door::Routes,
        query_params::NoQuery,
    },
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    Routes::default()
        .scoped(Method::GET, "/v1/suspensions", Read, list)
        .on(Method::POST, "/v1/suspensions", Operate, suspend)
        .on(Method::POST, "/v1/suspensions:resume", Operate, resume)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(list, suspend, resume))]
pub(crate) struct Document;

/// Lists the suspended sagas, steps and resources, the oldest first.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/suspensions", operation_id = "list_suspensions", tag = "sagas",
    responses((status = 200, description = "All suspensions.", body = Vec<wire::Suspension>))
))]
async fn list(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
) -> Result<Json<Vec<wire::Suspension>>, Problem> {
    Ok(Json(api.sagas().within(&scope).suspensions().await?))
}

/// Makes the calls of a saga, of one of its steps, or at a resource wait.
///
/// Calls that are under way end as usual, and runs can still be started and cancelled. Waiting uses
/// no attempts, but deadlines run on. Undos wait only for a suspended resource. Reservations,
/// commits and rollbacks never wait. A repeated request only changes the reason.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/suspensions", operation_id = "suspend_calls", tag = "sagas",
    request_body = wire::SuspensionRequest,
    responses(
        (status = 200, description = "It is stored, and holds on all nodes.",
            body = wire::Suspension),
    )
))]
async fn suspend(
    State(api): State<Api>,
    Extension(Caller(by)): Extension<Caller>,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::Suspension>, Problem> {
    Ok(Json(api.sagas().suspend(body::json(request).await?, &by).await?))
}

/// Ends a suspension. Without `step`, it also ends those of the saga's single steps.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/suspensions:resume", operation_id = "resume_calls", tag = "sagas",
    request_body = wire::SuspensionRequest,
    responses(
        (status = 200, description = "The suspensions that have ended; none after a repeat.",
            body = Vec<wire::Suspension>),
    )
))]
async fn resume(
    State(api): State<Api>,
    Extension(Caller(by)): Extension<Caller>,
    _: NoQuery,
    request: Request,
) -> Result<Json<Vec<wire::Suspension>>, Problem> {
    Ok(Json(api.sagas().resume(body::json(request).await?, &by).await?))
}
