//! Whether everything is well.

use axum::{Extension, extract::State, http::Method};
use handfast_client::wire::{self};
use handfast_node::overview::add_concerns;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{Role::Read, Scope},
        body::Json,
        door::Routes,
        errors::Shown,
        query_params::QueryParams,
    },
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    Routes::default().scoped(Method::GET, "/v1/overview", Read, overview)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(overview))]
pub(crate) struct Document;

/// Shows whether everything is well: counts, what needs a person, the resources, the last hour.
///
/// All who ask within a second get the same answer, so it may be polled.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/overview", tag = "node",
    params(wire::OverviewFilter),
    responses((status = 200, description = "Also with problems.", body = wire::Overview))
))]
async fn overview(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    errors: Shown,
    QueryParams(filter): QueryParams<wire::OverviewFilter>,
) -> Result<Json<wire::Overview>, Problem> {
    let mut shown = api.overview().show_within(filter, &scope).await?;
    shown.suspensions = api.sagas().within(&scope).suspensions().await?;
    // Only the server knows of requests that never reach the node, and not whose they were.
    if let Some(errors) = errors.filter(|_| scope.is_all()) {
        add_concerns(&mut shown, errors.concerns());
    }
    Ok(Json(shown))
}
