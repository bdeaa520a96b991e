//! An operator's commands for the branches of one transaction.

use axum::{extract::Request, response::Response};
use handfast_client::wire;
use handfast_node::coordinator::OperatorCommand;

use super::{ToOne, as_known};
use crate::{
    api::credentials::refuse_hidden_values,
    http::{Problem, body},
};

/// Tries the waiting branches again now.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:retry", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), super::How),
    request_body = Option<wire::RetryNow>,
    responses((status = 200, description = "The retry has begun.", body = wire::Transaction))
))]
pub(super) async fn retry(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let (wanted, fresh_key) = (body::json_or_empty(body).await?, to.fresh_key);
    to.give(OperatorCommand::Retry { wanted, fresh_key }, as_known).await
}

/// Gives a branch other calls, and tries it again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:edit", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), super::How),
    request_body = wire::Edit,
    responses((status = 200, description = "The attempt has begun.", body = wire::Transaction))
))]
pub(super) async fn edit(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let edit: wire::Edit = body::exact_json(body).await?;
    refuse_hidden_values(&edit.branch)?;
    to.give(OperatorCommand::Edit(edit.into()), as_known).await
}

/// Declares how a branch ended, as an operator saw it at the participant.
///
/// `committed`: a step is done, or a delivery has arrived. `aborted`: a step is not done or is
/// undone, or a delivery will not be made. If a later branch uses the output of a step that is
/// declared done, the request needs `output`.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:resolve", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), super::How),
    request_body = wire::Resolve,
    responses((status = 200, description = "The result is recorded.", body = wire::Transaction))
))]
pub(super) async fn resolve(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let (wanted, anyway) = (body::json(body).await?, to.anyway);
    to.give(OperatorCommand::Resolve { wanted, anyway }, as_known).await
}

/// Repeats the work of committed branches that their databases have lost.
///
/// Nothing is done twice: if the work of a branch is there after all, its mark shows it.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:rerun", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), super::How),
    request_body = wire::Rerun,
    responses((status = 200, description = "The work has begun.", body = wire::Transaction))
))]
pub(super) async fn rerun(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    to.give(OperatorCommand::Rerun(body::json(body).await?), as_known).await
}
