//! The search for an id from a log.

use axum::{Extension, extract::State, http::Method};
use handfast_client::wire;
use handfast_node::SearchRights;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{Rights, Role::Read},
        body::Json,
        door::Routes,
        query_params::QueryParams,
    },
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    Routes::default().scoped(Method::GET, "/v1/search", Read, search)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(search))]
pub(crate) struct Document;

/// Finds what an id from a log belongs to.
///
/// A transaction is found by its gid, a branch id, the idempotency key of a call, the id of a
/// message, a trace id, a `traceparent` or a label. Transactions, locks, keys, streams, groups,
/// sagas and resources are also found by their names, and by the beginnings of these.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/search", tag = "transactions",
    params(wire::Search),
    responses((status = 200, description = "What was found.", body = wire::Searched))
))]
async fn search(
    State(api): State<Api>,
    Extension(rights): Extension<Rights>,
    QueryParams(wire::Search { q }): QueryParams<wire::Search>,
) -> Result<Json<wire::Searched>, Problem> {
    let rights = SearchRights { scope: &rights.scope, sees_labels: rights.sees_payloads };
    Ok(Json(api.search_for(&q, rights).await?))
}
