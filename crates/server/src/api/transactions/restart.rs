//! Restarts of aborted runs of sagas.

use axum::{
    Extension,
    extract::{Request, State},
    response::{IntoResponse as _, Response},
};
use handfast_client::wire;
use handfast_node::sagas::Definitions;

use super::{ToOne, bulk::is_dry};
use crate::{
    api::Api,
    http::{
        Problem,
        auth::{Caller, Scope},
        body::{self, Json},
        query_params::{How, QueryParams},
    },
};

/// Runs an aborted saga again as its next try, with the same input and labels.
///
/// The new try has its own gid and new idempotency keys, and at most one try commits. The request
/// does not wait for its outcome. If it is repeated, it starts no further try.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:restart", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), How),
    request_body = Option<wire::Restart>,
    responses(
        (status = 200, description = "The new try has begun.", body = wire::Restarted),
        (status = 409, description = "It is not an aborted run of a saga, or its undo is stuck.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
pub(super) async fn restart(
    sagas: Definitions,
    to: ToOne<'_>,
    request: Request,
) -> Result<Response, Problem> {
    let wanted = body::json_or_empty(request).await?;
    Ok(Json(sagas.restart(to.gid, wanted, to.dry_run, &to.by.0).await?).into_response())
}

/// Restarts the aborted runs of one page.
///
/// It takes only runs that have aborted because a step failed or found no worker, and counts the
/// others in `left_out`.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:restart", tag = "transactions",
    params(How),
    request_body = wire::BulkRestart,
    responses((status = 200, description = "The result for each run.", body = wire::BulkRestarted))
))]
pub(super) async fn restart_many(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(by): Extension<Caller>,
    QueryParams(how): QueryParams<How>,
    request: Request,
) -> Result<Json<wire::BulkRestarted>, Problem> {
    let mut wanted: wire::BulkRestart = body::json(request).await?;
    wanted.dry_run = Some(is_dry(&how, wanted.dry_run)?);
    Ok(Json(api.sagas().within(&scope).restart_all(wanted, &by.0).await?))
}
