//! Whether everything is well.

use axum::{
    Extension,
    extract::State,
    http::{HeaderMap, Method, header::USER_AGENT},
};
use handfast_client::wire::{self, ConcernKind};
use handfast_node::overview::{OverviewWithWorkers, add_concerns};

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

const KINDS_OF_0_3_0: [ConcernKind; 13] = [
    ConcernKind::Mixed,
    ConcernKind::Stuck,
    ConcernKind::Retrying,
    ConcernKind::Down,
    ConcernKind::Unfit,
    ConcernKind::Loss,
    ConcernKind::UnknownKeys,
    ConcernKind::ParkedKeys,
    ConcernKind::GroupBlocked,
    ConcernKind::Loop,
    ConcernKind::FlowBlocked,
    ConcernKind::OverdueRuns,
    ConcernKind::LoopingRuns,
];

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
    responses((status = 200, description = "Also with problems.", body = OverviewWithWorkers))
))]
async fn overview(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    errors: Shown,
    headers: HeaderMap,
    QueryParams(filter): QueryParams<wire::OverviewFilter>,
) -> Result<Json<OverviewWithWorkers>, Problem> {
    // Only the Rust client of 0.3.0 asks like this, and it fails on a kind that it does not know.
    let is_old_client = filter.after_ms.is_some() && !headers.contains_key(USER_AGENT);
    let mut shown = api.overview().show_with_workers(filter, &scope).await?;
    shown.suspensions = api.sagas().within(&scope).suspensions().await?;
    // Only the server knows of requests that never reach the node, and not whose they were.
    if let Some(errors) = errors.filter(|_| scope.is_all()) {
        add_concerns(&mut shown.overview, errors.concerns());
    }
    if is_old_client {
        move_new_kinds_to_unchecked(&mut shown.overview);
    }
    Ok(Json(shown))
}

/// The verdict stays, and each concern that 0.3.0 did not have becomes a line of text.
fn move_new_kinds_to_unchecked(overview: &mut wire::Overview) {
    let is_new = |concern: &mut wire::Concern| !KINDS_OF_0_3_0.contains(&concern.kind);
    for concern in overview.concerns.extract_if(.., is_new) {
        let wire::Concern { kind, saga, group, projection, resource, error, .. } = concern;
        let name = saga.or(group).or(projection).or(resource).unwrap_or_else(|| "the node".into());
        overview.unchecked.push(format!("{name}: {kind:?}: {error}"));
    }
}
