//! Workers: their requests for calls, and the list of them.

use axum::{
    Extension,
    extract::{FromRef, Request, State},
    http::Method,
};
use handfast_node::coordinator::workers::{EndedSteps, WorkerList, WorkerOrders, WorkerPoll};

use crate::{
    api::{Api, Part},
    http::{
        Problem,
        auth::{
            Role::{Read, Write},
            Scope,
        },
        body::{self, Json},
        codes,
        door::{Access, RequestPermit, Routes},
        path_param::PathParam,
        query_params::NoQuery,
    },
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    of_worker().scoped(Method::GET, "/v1/workers", Read, list).scoped(
        Method::POST,
        "/v1/workers/{resource}/ended-steps",
        Write,
        ended_steps,
    )
}

/// The one that workers use. It has the capacity of peers, because callers who wait for their sagas
/// must not keep out those who run them.
pub(super) fn of_worker<S: Clone + Send + Sync + 'static>() -> Routes<S>
where
    Part: FromRef<S>,
{
    Routes::default()
        .scoped(Method::POST, "/v1/workers/{resource}", Access::Peers(Write), poll)
        .with_verb("poll")
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(list, poll, ended_steps))]
pub(crate) struct Document;

/// Lists the workers, and the calls that wait for them.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/workers", operation_id = "list_workers", tag = "workers",
    responses((status = 200, description = "The workers and their queues.", body = WorkerList))
))]
async fn list(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
) -> Result<Json<WorkerList>, Problem> {
    Ok(Json(api.transactions().within(&scope).workers().await?))
}

/// Takes a worker's results, renews its leases, and gives it calls.
///
/// If there is nothing to tell the worker, the request waits. It is safe to repeat.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/workers/{resource}:poll", operation_id = "poll_as_worker", tag = "workers",
    params(("resource" = String, Path, description = "A resource of workers, such as `workers`.")),
    request_body = WorkerPoll,
    responses((status = 200, description = "What the worker is to do.", body = WorkerOrders))
))]
async fn poll(
    State(api): State<Part>,
    Extension(scope): Extension<Scope>,
    Extension(place): Extension<RequestPermit>,
    PathParam(resource_and_verb): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<Json<WorkerOrders>, Problem> {
    let Some(resource) = resource_and_verb.strip_suffix(":poll") else {
        return Err(Problem::new(&codes::NO_SUCH_ROUTE, "a resource of workers accepts `:poll`"));
    };
    let poll: WorkerPoll = body::json(request).await?;
    Ok(Json(api.transactions().within(&scope).poll(resource, poll, &place).await?))
}

/// Tells a worker which rows of its barrier belong to runs that have ended. Nothing changes.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/workers/{resource}/ended-steps", operation_id = "find_ended_steps",
    tag = "workers",
    params(("resource" = String, Path, description = "A resource of workers, such as `workers`.")),
    request_body = handfast_node::coordinator::workers::EndedStepsQuery,
    responses((status = 200, description = "Those to blank or delete.", body = EndedSteps))
))]
async fn ended_steps(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(resource): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<Json<EndedSteps>, Problem> {
    let query = body::json(request).await?;
    Ok(Json(api.transactions().within(&scope).ended_steps(&resource, query).await?))
}
