//! Operator commands for the event store: retention rules and resets.

use axum::{
    Extension,
    extract::{Request, State},
};
use handfast_client::wire;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{Caller, Scope},
        body::{self, Json},
        query_params::NoQuery,
    },
};

/// Lists the retention rules of streams.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/retention", operation_id = "list_retention", tag = "events",
    responses((status = 200, description = "All rules.", body = wire::RetentionRules))
))]
pub(super) async fn list_retention(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
) -> Result<Json<wire::RetentionRules>, Problem> {
    node.events().within(&scope).retention_rules().await.map(Json)
}

/// Adds a retention rule, or replaces that for the same stream or prefix.
///
/// Events beyond its limits are deleted in the background, also those that are there already. That
/// cannot be undone.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/retention:set", operation_id = "set_retention", tag = "events",
    request_body = wire::RetentionRule,
    responses((status = 200, description = "All rules.", body = wire::RetentionRules))
))]
pub(super) async fn set_retention(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(Caller(by)): Extension<Caller>,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::RetentionRules>, Problem> {
    node.events().within(&scope).set_retention(body::json(request).await?, &by).await.map(Json)
}

/// Removes a retention rule, if it is there. A rule with a shorter prefix may apply then.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/retention:remove", operation_id = "remove_retention", tag = "events",
    request_body = wire::RemoveRetention,
    responses((status = 200, description = "The other rules.", body = wire::RetentionRules))
))]
pub(super) async fn remove_retention(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(Caller(by)): Extension<Caller>,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::RetentionRules>, Problem> {
    node.events().within(&scope).remove_retention(body::json(request).await?, &by).await.map(Json)
}

/// Sets the newest fencing token that the event store knows of a lock.
///
/// A token that was too high, such as a time in nanoseconds, refuses all holders until then.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/events:reset-fence", operation_id = "reset_fence", tag = "events",
    request_body = wire::ResetFence,
    responses((status = 200, description = "The newest token now.", body = wire::Fence))
))]
pub(super) async fn reset_fence(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(Caller(by)): Extension<Caller>,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::Fence>, Problem> {
    node.events().within(&scope).reset_fence(body::json(request).await?, &by).await.map(Json)
}

/// Lets new events get the time of the machine again, after its clock was ahead.
///
/// Stored events keep their `at_ms`. For `since_ms` and retention, those that are ahead count as
/// appended at the reset. Check first that the clock of the machine is right.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/events:reset-clock", operation_id = "reset_clock", tag = "events",
    request_body = wire::ResetClock,
    responses((status = 200, description = "The clock is not ahead.", body = wire::ClockReset))
))]
pub(super) async fn reset_clock(
    State(node): State<Api>,
    Extension(Caller(by)): Extension<Caller>,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::ClockReset>, Problem> {
    node.events().reset_clock(body::json(request).await?, &by).await.map(Json)
}
