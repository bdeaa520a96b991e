//! Flows: stores definitions, and shows their runs.

use axum::{
    Extension,
    extract::{Request, State},
    http::{Method, StatusCode},
};
use handfast_client::wire;
use handfast_node::flows::Flows;

use crate::{
    api::{
        Api,
        credentials::{HasHeaders as _, restore_in_flow},
    },
    http::{
        Problem,
        auth::{
            Caller,
            Role::{Operate, Read},
            Scope,
        },
        body::{self, Json},
        codes,
        door::{Access, Routes},
        path_param::PathParam,
        query_params::{NoQuery, QueryParams},
    },
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    const TO_ACTIONS: Access = Access::Verb(&[("retry", Operate), ("skip", Operate)]);
    Routes::default()
        .scoped(Method::GET, "/v1/flows", Read, list)
        .scoped(Method::GET, "/v1/flows/{name}", Read, show)
        .scoped(Method::PUT, "/v1/flows/{name}", Operate, apply)
        .scoped(Method::DELETE, "/v1/flows/{name}", Operate, delete)
        .scoped(Method::POST, "/v1/flows/{name}", TO_ACTIONS, tell_flow)
        .scoped(Method::GET, "/v1/flows/{name}/runs", Read, list_runs)
        .scoped(Method::GET, "/v1/flows/{name}/runs/{correlationid}", Read, show_run)
        .scoped(Method::POST, "/v1/flows/{name}/runs/{correlationid}", TO_ACTIONS, tell_run)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(
    apply, list, show, delete, retry_all, skip_all, list_runs, show_run, retry_one, skip_one
))]
pub(crate) struct Document;

/// Stores a flow, and follows it.
///
/// If the same definition is sent again, nothing changes. Another one is for the runs that begin
/// from now on.
#[cfg_attr(feature = "openapi", utoipa::path(
    put, path = "/v1/flows/{name}", operation_id = "apply_flow", tag = "flows",
    params(
        ("name" = String, Path, description = "The flow's name, as in the definition."),
        wire::ApplyFlow,
    ),
    request_body = wire::FlowDefinition,
    responses(
        (status = 200, description = "The flow is stored.", body = wire::Flow),
        (status = 422, description = "The flow has errors, and is not stored.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn apply(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
    QueryParams(how): QueryParams<wire::ApplyFlow>,
    request: Request,
) -> Result<Json<wire::Flow>, Problem> {
    let mut definition: wire::FlowDefinition = body::json(request).await?;
    let flows = api.flows().within(&scope);
    if definition.has_hidden_values() {
        restore_in_flow(&mut definition, flows.show(&name).await)?;
    }
    Ok(Json(flows.apply(&name, definition, how).await?.without_credentials()))
}

/// Lists the flows, sorted by name.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/flows", operation_id = "list_flows", tag = "flows",
    responses((status = 200, description = "All flows.", body = wire::FlowList))
))]
async fn list(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
) -> Result<Json<wire::FlowList>, Problem> {
    Ok(Json(api.flows().within(&scope).list().await?.without_credentials()))
}

/// Shows a flow: its definition, how far it has read, and how many runs are open.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/flows/{name}", operation_id = "show_flow", tag = "flows",
    params(("name" = String, Path, description = "The flow's name.")),
    responses((status = 200, description = "The flow.", body = wire::Flow))
))]
async fn show(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
    _: NoQuery,
) -> Result<Json<wire::Flow>, Problem> {
    Ok(Json(api.flows().within(&scope).show(&name).await?.without_credentials()))
}

/// Deletes a flow and its runs.
///
/// Its events stay, and transactions that it has begun go on.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/flows/{name}", operation_id = "delete_flow", tag = "flows",
    params(("name" = String, Path, description = "The flow's name.")),
    responses((status = 204, description = "The flow is deleted."))
))]
async fn delete(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(Caller(by)): Extension<Caller>,
    PathParam(name): PathParam,
    _: NoQuery,
) -> Result<StatusCode, Problem> {
    api.flows().within(&scope).delete(&name, &by).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Lists the runs of a flow, the last changed first.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/flows/{name}/runs", operation_id = "list_flow_runs", tag = "flows",
    params(("name" = String, Path, description = "The flow's name."), wire::FlowRunFilter),
    responses((status = 200, description = "A page of runs.", body = wire::FlowRunList))
))]
async fn list_runs(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
    QueryParams(filter): QueryParams<wire::FlowRunFilter>,
) -> Result<Json<wire::FlowRunList>, Problem> {
    Ok(Json(api.flows().within(&scope).list_runs(&name, filter).await?))
}

/// Shows a run: its events as a graph of causes, and what it waits for.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/flows/{name}/runs/{correlationid}", operation_id = "show_flow_run",
    tag = "flows",
    params(
        ("name" = String, Path, description = "The flow's name."),
        ("correlationid" = String, Path, description = "The correlation id, percent-encoded."),
    ),
    responses((status = 200, description = "The run.", body = wire::FlowRun))
))]
async fn show_run(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam((name, correlationid)): PathParam<(String, String)>,
    _: NoQuery,
) -> Result<Json<wire::FlowRun>, Problem> {
    Ok(Json(api.flows().within(&scope).show_run(&name, &correlationid).await?))
}

/// Passes `POST /v1/flows/{name}:verb` to the handler of the verb.
async fn tell_flow(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(Caller(by)): Extension<Caller>,
    PathParam(name_and_verb): PathParam,
    _: NoQuery,
) -> Result<StatusCode, Problem> {
    let flows = api.flows().within(&scope);
    match name_and_verb.rsplit_once(':') {
        Some((name, "retry")) => retry_all(&flows, name, &by).await?,
        Some((name, "skip")) => skip_all(&flows, name, &by).await?,
        _ => return Err(no_such_verb()),
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Passes `POST /v1/flows/{name}/runs/{correlationid}:verb` to the handler of the verb.
async fn tell_run(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(Caller(by)): Extension<Caller>,
    PathParam((name, run_and_verb)): PathParam<(String, String)>,
    _: NoQuery,
) -> Result<StatusCode, Problem> {
    let flows = api.flows().within(&scope);
    match run_and_verb.rsplit_once(':') {
        Some((run, "retry")) => retry_one(&flows, &name, run, &by).await?,
        Some((run, "skip")) => skip_one(&flows, &name, run, &by).await?,
        _ => return Err(no_such_verb()),
    }
    Ok(StatusCode::NO_CONTENT)
}

fn no_such_verb() -> Problem {
    Problem::new(&codes::NO_SUCH_ROUTE, "a flow and its runs accept `:retry` or `:skip`")
}

/// Lets all actions of a flow begin that are held because they may have run before a loss.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/flows/{name}:retry", tag = "flows",
    operation_id = "retry_flow_actions",
    params(("name" = String, Path, description = "The flow's name.")),
    responses(
        (status = 204, description = "The actions may begin."),
        (status = 409, description = "No action is held.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn retry_all(flows: &Flows, name: &str, by: &str) -> Result<(), Problem> {
    flows.retry_actions(name, None, by).await
}

/// Drops all actions of a flow that are held because they may have run before a loss.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/flows/{name}:skip", tag = "flows",
    operation_id = "skip_flow_actions",
    params(("name" = String, Path, description = "The flow's name.")),
    responses(
        (status = 204, description = "The actions will not begin."),
        (status = 409, description = "No action is held.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn skip_all(flows: &Flows, name: &str, by: &str) -> Result<(), Problem> {
    flows.skip_actions(name, None, by).await
}

/// Lets the held action of a run begin.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/flows/{name}/runs/{correlationid}:retry", tag = "flows",
    operation_id = "retry_flow_action",
    params(
        ("name" = String, Path, description = "The flow's name."),
        ("correlationid" = String, Path, description = "The correlation id, percent-encoded."),
    ),
    responses(
        (status = 204, description = "The action may begin."),
        (status = 409, description = "The run has no action that is held.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn retry_one(flows: &Flows, name: &str, run: &str, by: &str) -> Result<(), Problem> {
    flows.retry_actions(name, Some(run), by).await
}

/// Drops the held action of a run.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/flows/{name}/runs/{correlationid}:skip", tag = "flows",
    operation_id = "skip_flow_action",
    params(
        ("name" = String, Path, description = "The flow's name."),
        ("correlationid" = String, Path, description = "The correlation id, percent-encoded."),
    ),
    responses(
        (status = 204, description = "The action will not begin."),
        (status = 409, description = "The run has no action that is held.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn skip_one(flows: &Flows, name: &str, run: &str, by: &str) -> Result<(), Problem> {
    flows.skip_actions(name, Some(run), by).await
}
