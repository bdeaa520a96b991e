//! The audit trail: its route, and the layer that writes it.

mod command;
mod layer;

use axum::{Extension, extract::State, http::Method};
use handfast_client::wire;

pub(crate) use self::layer::{Pending, recorded, witnessed};
use crate::{
    api::Api,
    http::{
        Problem,
        auth::{Caller, Role::Read, Scope},
        body::Json,
        door::Routes,
        query_params::QueryParams,
    },
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    Routes::default().scoped(Method::GET, "/v1/audit", Read, list)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(list))]
pub(crate) struct Document;

/// Lists the commands that operators have given, the newest first.
///
/// Each command takes a reason in the header `Handfast-Reason`, as percent-encoded UTF-8. A token
/// with a scope sees only its own commands.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/audit", operation_id = "audit", tag = "node",
    params(wire::AuditFilter),
    responses((status = 200, description = "A page of the trail.", body = wire::AuditPage))
))]
async fn list(
    State(api): State<Api>,
    Extension(Caller(token)): Extension<Caller>,
    Extension(scope): Extension<Scope>,
    QueryParams(filter): QueryParams<wire::AuditFilter>,
) -> Result<Json<wire::AuditPage>, Problem> {
    Ok(Json(api.audit().list(filter, &token, &scope).await?))
}
