//! Resources: their state, their checks, and the comparison of their data with the log.

use axum::{
    Extension,
    extract::{Request, State},
    http::Method,
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use serde::Serialize;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{
            Role::{Operate, Read},
            Scope,
        },
        body::{self, Json},
        codes,
        door::{Access, Routes},
        path_param::PathParam,
        query_params::NoQuery,
    },
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    Routes::default().scoped(Method::GET, "/v1/resources", Read, resources).scoped(
        Method::POST,
        "/v1/resources/{name}",
        Access::Verb(&[("check", Operate), ("reconcile", Operate)]),
        tell_resource,
    )
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(resources, check, reconcile))]
pub(crate) struct Document;

/// The result of a check of a resource.
#[derive(Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct Findings {
    /// The findings.
    findings: Vec<wire::Finding>,
}

/// Lists the resources, with their state as the node sees it.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/resources", tag = "resources",
    responses((status = 200, description = "All resources.", body = Vec<wire::Resource>))
))]
async fn resources(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
) -> Json<Vec<wire::Resource>> {
    Json(api.transactions().within(&scope).resources().await)
}

/// Passes `POST /v1/resources/{name}:verb` to the handler of the verb.
async fn tell_resource(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name_and_verb): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    match name_and_verb.rsplit_once(':') {
        Some((name, "check")) => check(&api, &scope, name).await.map(IntoResponse::into_response),
        Some((name, "reconcile")) => {
            scope.check_all("comparing a resource with the log")?;
            reconcile(&api, name, request).await.map(IntoResponse::into_response)
        }
        _ => {
            let detail = "a resource accepts `:check` or `:reconcile`";
            Err(Problem::new(&codes::NO_SUCH_ROUTE, detail))
        }
    }
}

/// Compares one page of the transactions that ended at a resource with its data, the newest first.
///
/// If the work of a committed branch is lost, or that of an aborted one is there, its transaction
/// becomes mixed. With `dry_run`, nothing is recorded. A token with a scope may not ask for this.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/resources/{name}:reconcile", tag = "resources",
    params(("name" = String, Path, description = "The resource's name.")),
    request_body = Option<wire::Reconcile>,
    responses((status = 200, description = "What differs.", body = wire::Reconciled))
))]
async fn reconcile(
    api: &Api,
    name: &str,
    request: Request,
) -> Result<Json<wire::Reconciled>, Problem> {
    let wanted: wire::Reconcile = body::json_or_empty(request).await?;
    Ok(Json(api.transactions().reconcile(name, &wanted).await?))
}

/// Checks a resource for problems that prevent it from taking part, or that could harm it.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/resources/{name}:check", tag = "resources",
    params(("name" = String, Path, description = "The resource's name.")),
    responses((status = 200, description = "What was found.", body = Findings))
))]
async fn check(api: &Api, scope: &Scope, name: &str) -> Result<Json<Findings>, Problem> {
    let mut findings = api.transactions().within(scope).check_resource(name).await?;
    findings.extend(Box::pin(api.check_outbox(name)).await);
    Ok(Json(Findings { findings }))
}
