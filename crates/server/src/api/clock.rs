//! The test clock.

use axum::{
    extract::{Request, State},
    http::Method,
};
use handfast_client::wire;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::Role::Write,
        body::{self, Json},
        door::Routes,
        query_params::NoQuery,
    },
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    Routes::default().on(Method::POST, "/v1/clock:advance", Write, advance_clock)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(advance_clock))]
pub(crate) struct Document;

/// Moves the clock of transactions forward, on a node that was started with `--test-clock`.
///
/// Waits, delays, deadlines and the pauses between tries follow it. The answer comes when the
/// timers that are due have fired; the calls that they cause may still run. Each request moves the
/// clock again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/clock:advance", tag = "node",
    request_body = wire::AdvanceClock,
    responses((status = 200, description = "The clock was moved.", body = wire::ClockTime))
))]
async fn advance_clock(
    State(api): State<Api>,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::ClockTime>, Problem> {
    let wanted: wire::AdvanceClock = body::json(request).await?;
    Ok(Json(api.advance_clock(&wanted).await?))
}
