//! Signals, replies, cancellations, and new times for waits and deadlines.

use axum::{
    extract::Request,
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_node::coordinator::OperatorCommand;

use super::{ToOne, as_known};
use crate::http::{
    Problem,
    body::{self, Json},
};

/// Sends a signal to the wait that has its name.
///
/// Its data is the output of the wait. A signal that comes before the wait's turn is kept, and a
/// repeated one counts once. One for which the wait's `accept` is false is `ignored`.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:signal", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid.")),
    request_body = wire::SendSignal,
    responses(
        (status = 200, description = "Stored on disk.", body = wire::Receipt),
        (status = 400, description = "No wait has this signal.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 409, description = "Too late: the wait is over, or the transaction is aborted.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
pub(super) async fn signal(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let signal: wire::SendSignal = body::json(body).await?;
    Ok(Json(to.transactions.signal(to.gid, signal, &to.by.0).await?).into_response())
}

/// Reports the result of a call that a service has accepted with 202.
///
/// The step must have `reply_within_ms`. `branch` is its name, or its id as the header
/// `Handfast-Branch` has it. A repeated reply counts once.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:reply", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid.")),
    request_body = wire::SendReply,
    responses(
        (status = 200, description = "Stored on disk.", body = wire::Receipt),
        (status = 409, description = "Too late, or the step waits for no reply.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
pub(super) async fn reply(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let reply: wire::SendReply = body::json(body).await?;
    Ok(Json(to.transactions.reply(to.gid, reply, &to.by.0).await?).into_response())
}

/// Cancels a delayed delivery that cannot have left yet, before or after the decision.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:cancel", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid.")),
    request_body = wire::CancelDelivery,
    responses(
        (status = 200, description = "It will not be delivered.", body = wire::Receipt),
        (status = 409, description = "It may have been sent, or is not a delayed delivery.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
pub(super) async fn cancel(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let cancel: wire::CancelDelivery = body::json(body).await?;
    Ok(Json(to.transactions.cancel(to.gid, cancel, &to.by.0).await?).into_response())
}

/// Moves the time at which a wait ends or times out, or at which a delayed delivery leaves.
///
/// With `now`, that happens at once. The transaction's deadline does not move.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:reschedule", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), super::How),
    request_body = wire::Reschedule,
    responses(
        (status = 200, description = "The new time is recorded.", body = wire::Transaction),
        (status = 409, description = "The branch does not wait now.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
pub(super) async fn reschedule(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    to.give(OperatorCommand::Reschedule(body::json(body).await?), as_known).await
}

/// Moves the deadline of a run that is not decided.
///
/// If the request is repeated, the deadline moves again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:extend", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), super::How),
    request_body = wire::Extend,
    responses(
        (status = 200, description = "The new deadline is recorded.", body = wire::Transaction),
        (status = 409, description = "It is decided, or no deadline can abort it.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
pub(super) async fn extend(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    to.give(OperatorCommand::Extend(body::json(body).await?), as_known).await
}
