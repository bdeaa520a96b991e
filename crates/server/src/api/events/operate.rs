//! Operator commands for the event store: retention rules and resets.

use axum::{
    Extension,
    extract::{Request, State},
};
use handfast_client::wire;
use handfast_core::limits::REASON_BYTES_MAX;
use handfast_events::store::{Command, Reset};
use handfast_runtime::now_ms;

use super::{Events, clock, retention::Target};
use crate::http::{
    Problem,
    asked::{Asked, Nothing},
    auth::Caller,
    body::{self, Json},
    codes,
};

/// Lists the retention rules of streams.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/retention", operation_id = "list_retention", tag = "events",
    responses((status = 200, description = "All rules.", body = wire::RetentionRules))
))]
pub(super) async fn list_retention(
    State(events): State<Events>,
    _: Asked<Nothing>,
) -> Result<Json<wire::RetentionRules>, Problem> {
    let owner = events.clone();
    Ok(Json(events.read(move |_| owner.retention().rules().list()).await?))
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
    State(events): State<Events>,
    Extension(Caller(by)): Extension<Caller>,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Json<wire::RetentionRules>, Problem> {
    let (rule, owner): (wire::RetentionRule, _) = (body::json(request).await?, events.clone());
    let what = format!("{rule:?}");
    let rules = events.read(move |_| owner.retention().set(rule)).await??;
    tracing::info!(what, by, "a retention rule was set");
    Ok(Json(rules))
}

/// Removes a retention rule, if it is there. A rule with a shorter prefix may apply then.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/retention:remove", operation_id = "remove_retention", tag = "events",
    request_body = wire::RemoveRetention,
    responses((status = 200, description = "The other rules.", body = wire::RetentionRules))
))]
pub(super) async fn remove_retention(
    State(events): State<Events>,
    Extension(Caller(by)): Extension<Caller>,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Json<wire::RetentionRules>, Problem> {
    let wire::RemoveRetention { stream, prefix } = body::json(request).await?;
    let (target, owner) = (Target::new(stream, prefix)?, events.clone());
    let what = format!("{target:?}");
    let rules = events.read(move |_| owner.retention().remove(&target)).await??;
    tracing::info!(what, by, "a retention rule was removed");
    Ok(Json(rules))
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
    State(events): State<Events>,
    Extension(Caller(by)): Extension<Caller>,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Json<wire::Fence>, Problem> {
    let wire::ResetFence { lock, token, reason } = body::json(request).await?;
    check_reason(&reason)?;
    events.carry_out(Command::Reset(Reset::Fence { lock: lock.clone(), token })).await?;
    tracing::warn!(lock, token, by, reason, "a fence of the event store was reset");
    Ok(Json(wire::Fence { lock, token }))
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
    State(events): State<Events>,
    Extension(Caller(by)): Extension<Caller>,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Json<wire::ClockReset>, Problem> {
    let wire::ResetClock { reason } = body::json(request).await?;
    check_reason(&reason)?;
    let was_ahead_ms = clock::ahead_ms(&*events.store()?);
    if was_ahead_ms > 0 {
        events.carry_out(Command::Reset(Reset::Clock)).await?;
        tracing::warn!(was_ahead_ms, by, reason, "the clock of the event store was reset");
    }
    Ok(Json(wire::ClockReset { at_ms: now_ms(), was_ahead_ms }))
}

/// Checks the reason of an operator command.
pub(crate) fn check_reason(reason: &str) -> Result<(), Problem> {
    if reason.trim().is_empty() || reason.len() > REASON_BYTES_MAX {
        let detail = format!("`reason` must have 1 to {REASON_BYTES_MAX} bytes");
        return Err(Problem::new(&codes::BAD_REASON, detail));
    }
    Ok(())
}
