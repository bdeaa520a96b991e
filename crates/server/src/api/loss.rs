//! What the node cannot know after a restore or another loss.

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
        },
        body::{self, Json},
        codes,
        door::Routes,
        query_params::NoQuery,
    },
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    let routes = Routes::default().on(Method::GET, "/v1/loss", Read, loss);
    let routes = routes.on(Method::POST, "/v1/loss:end", Operate, end_branches);
    routes.on(Method::POST, "/v1/loss:resume", Operate, resume)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(loss, end_branches, resume))]
pub(crate) struct Document;

/// Lists what the node cannot know after a restore or another loss.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/loss", tag = "node",
    responses((status = 200, description = "Empty lists without a loss.", body = wire::Loss))
))]
async fn loss(State(api): State<Api>, _: NoQuery) -> Result<Json<wire::Loss>, Problem> {
    Ok(Json(api.losses().status().await?))
}

/// Commits or rolls back the prepared branches of a run whose decision the log may have lost.
///
/// It ends them at all resources. Without `anyway` it ends none if a resource does not answer, or
/// if it should roll back a run of which something has committed.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/loss:end", tag = "node",
    request_body = wire::EndBranches,
    responses((status = 200, description = "What has ended.", body = wire::EndedBranches))
))]
async fn end_branches(
    State(api): State<Api>,
    Extension(Caller(by)): Extension<Caller>,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::EndedBranches>, Problem> {
    let wanted: wire::EndBranches = body::json(request).await?;
    Ok(Json(api.losses().end(wanted, &by).await?))
}

/// Ends the hold after a loss: the node grants locks, and runs new keys and transactions again.
///
/// Transactions that were unfinished at the loss go on waiting for commands of their own. With
/// `moved`, it starts a node that is on hold because its data directory is a copy.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/loss:resume", tag = "node",
    request_body = wire::EndHold,
    responses((status = 200, description = "What the node still cannot know.", body = wire::Loss))
))]
async fn resume(
    State(api): State<Api>,
    Extension(Caller(by)): Extension<Caller>,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::Loss>, Problem> {
    let wire::EndHold { reason, moved, .. } = body::json_or_empty(request).await?;
    if moved && !api.losses().status().await?.on_hold.is_empty() {
        let detail = "this node has lost data, and `moved` is only for a copy that has lost none";
        let cure = "Read `handfast loss status`, and then leave `moved` out.";
        return Err(Problem::new(&codes::ON_HOLD, detail).cure(cure));
    }
    Ok(Json(api.losses().resume(wire::Because { reason }, &by).await?))
}
