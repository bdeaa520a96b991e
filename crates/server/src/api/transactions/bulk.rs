//! Bulk commands. They go to all transactions that a filter selects, one page at a time.

use axum::{
    Extension,
    extract::{Request, State},
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_node::coordinator::BulkCommand;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{Caller, Scope},
        body::{self, Json},
        query_params::{How, QueryParams},
    },
};

/// Which transactions accepted the command, and which did not.
#[cfg_attr(feature = "openapi", derive(utoipa::IntoResponses), response(status = 200))]
pub(super) struct Told(wire::BulkDone);

impl IntoResponse for Told {
    fn into_response(self) -> Response {
        Json(self.0).into_response()
    }
}

/// Commits the transactions of one page that are held or open.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:commit", operation_id = "commit_many", tag = "transactions",
    params(How),
    request_body = wire::Bulk, responses(Told)
))]
pub(super) async fn commit(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(by): Extension<Caller>,
    QueryParams(how): QueryParams<How>,
    request: Request,
) -> Result<Told, Problem> {
    let mut wanted: wire::Bulk = body::json(request).await?;
    wanted.dry_run = Some(is_dry(&how, wanted.dry_run)?);
    let command = BulkCommand::Commit(wanted);
    Ok(Told(api.transactions().within(&scope).bulk(command, &by.0).await?))
}

/// Aborts the transactions of one page that are not decided.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:abort", operation_id = "abort_many", tag = "transactions",
    params(How),
    request_body = wire::Bulk, responses(Told)
))]
pub(super) async fn abort(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(by): Extension<Caller>,
    QueryParams(how): QueryParams<How>,
    request: Request,
) -> Result<Told, Problem> {
    let mut wanted: wire::Bulk = body::json(request).await?;
    wanted.dry_run = Some(is_dry(&how, wanted.dry_run)?);
    let command = BulkCommand::Abort(wanted);
    Ok(Told(api.transactions().within(&scope).bulk(command, &by.0).await?))
}

/// Tries the waiting branches of one page of transactions again now.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:retry", operation_id = "retry_many", tag = "transactions",
    params(How),
    request_body = wire::Bulk, responses(Told)
))]
pub(super) async fn retry(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(by): Extension<Caller>,
    QueryParams(how): QueryParams<How>,
    request: Request,
) -> Result<Told, Problem> {
    let mut wanted: wire::Bulk = body::json(request).await?;
    wanted.dry_run = Some(is_dry(&how, wanted.dry_run)?);
    let command = BulkCommand::Retry(wanted);
    Ok(Told(api.transactions().within(&scope).bulk(command, &by.0).await?))
}

/// Gives a branch the same new calls in each transaction of one page, and tries it again.
///
/// If the calls do not fit a transaction, nothing happens there.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:edit", operation_id = "edit_many", tag = "transactions",
    params(How),
    request_body = wire::BulkEdit, responses(Told)
))]
pub(super) async fn edit(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(by): Extension<Caller>,
    QueryParams(how): QueryParams<How>,
    request: Request,
) -> Result<Told, Problem> {
    let mut wanted: wire::BulkEdit = body::exact_json(request).await?;
    wanted.dry_run = Some(is_dry(&how, wanted.dry_run)?);
    let command = BulkCommand::Edit(wanted.into());
    Ok(Told(api.transactions().within(&scope).bulk(command, &by.0).await?))
}

/// Declares how branches ended that need an operator, in each transaction of one page.
///
/// If `branch` is given, only the branch of this name is declared, if it is stuck or ended against
/// the decision. Otherwise every stuck branch is declared. With `resource` in the filter, only
/// branches at that resource are declared. A transaction that shards have yet to decide together
/// with the node must be resolved on its own.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:resolve", operation_id = "resolve_many", tag = "transactions",
    params(How),
    request_body = wire::BulkResolve, responses(Told)
))]
pub(super) async fn resolve(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(by): Extension<Caller>,
    QueryParams(how): QueryParams<How>,
    request: Request,
) -> Result<Told, Problem> {
    let mut wanted: wire::BulkResolve = body::json(request).await?;
    wanted.dry_run = Some(is_dry(&how, wanted.dry_run)?);
    let command = BulkCommand::Resolve(wanted);
    Ok(Told(api.transactions().within(&scope).bulk(command, &by.0).await?))
}

/// Repeats the work of branches that their databases have lost, in each transaction of one page.
///
/// With `resource` in the filter, only branches at that resource are run. The command needs a
/// reason.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:rerun", operation_id = "rerun_many", tag = "transactions",
    params(How),
    request_body = wire::Bulk, responses(Told)
))]
pub(super) async fn rerun(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(by): Extension<Caller>,
    QueryParams(how): QueryParams<How>,
    request: Request,
) -> Result<Told, Problem> {
    let mut wanted: wire::Bulk = body::json(request).await?;
    wanted.dry_run = Some(is_dry(&how, wanted.dry_run)?);
    let command = BulkCommand::Rerun(wanted);
    Ok(Told(api.transactions().within(&scope).bulk(command, &by.0).await?))
}

/// Moves the deadlines of the runs of one page.
///
/// If the request is repeated, they move again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:extend", operation_id = "extend_many", tag = "transactions",
    params(How),
    request_body = wire::BulkExtend, responses(Told)
))]
pub(super) async fn extend(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(by): Extension<Caller>,
    QueryParams(how): QueryParams<How>,
    request: Request,
) -> Result<Told, Problem> {
    let mut wanted: wire::BulkExtend = body::json(request).await?;
    wanted.dry_run = Some(is_dry(&how, wanted.dry_run)?);
    let command = BulkCommand::Extend(wanted);
    Ok(Told(api.transactions().within(&scope).bulk(command, &by.0).await?))
}

/// Erases the data of one finished transaction, or of those of one page.
///
/// Its other tries, unused signals and outbox rows are erased with it. If one of them is not
/// finished, it is refused. It keeps its gid and outcome, so a repeated start still runs nothing.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions:erase", tag = "transactions",
    params(How),
    request_body = wire::Erase, responses(Told)
))]
pub(super) async fn erase(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(by): Extension<Caller>,
    QueryParams(how): QueryParams<How>,
    request: Request,
) -> Result<Told, Problem> {
    let mut wanted: wire::Erase = body::json(request).await?;
    wanted.dry_run = Some(is_dry(&how, wanted.dry_run)?);
    Ok(Told(Box::pin(api.erase(wanted, &scope, &by.0)).await?))
}

/// Whether this is a dry run. The other parameters are only for commands to one transaction.
pub(super) fn is_dry(how: &How, body: Option<bool>) -> Result<bool, Problem> {
    how.is_anyway("bulk command")?;
    how.is_fresh("bulk command")?;
    how.is_dry(body)
}
