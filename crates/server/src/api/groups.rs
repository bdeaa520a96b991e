//! The routes of consumer groups.

use axum::{
    Extension,
    extract::{Request, State},
    http::{Method, StatusCode},
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_node::events::Groups;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{
            Caller,
            Role::{Operate, Read, Write},
            Scope,
        },
        body::{self, Json},
        codes,
        door::{Access, RequestPermit, Routes},
        path_param::PathParam,
        query_params::{NoQuery, QueryParams},
    },
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    const GROUP: &str = "/v1/groups/{group}";
    let to_group = Access::Verb(&[
        ("take", Write),
        ("done", Write),
        ("failed", Write),
        ("renew", Write),
        ("retry", Operate),
        ("skip", Operate),
    ]);
    Routes::default()
        .scoped(Method::GET, "/v1/groups", Read, list)
        .scoped(Method::GET, GROUP, Read, show)
        .scoped(Method::PUT, GROUP, Write, create)
        .scoped(Method::DELETE, GROUP, Operate, delete)
        .scoped(Method::POST, GROUP, to_group, tell)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(list, show, create, delete, take, done, failed, renew, retry, skip))]
pub(crate) struct Document;

/// Passes `POST /v1/groups/{group}:verb` to the handler of the verb.
async fn tell(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(Caller(by)): Extension<Caller>,
    Extension(place): Extension<RequestPermit>,
    PathParam(name_and_verb): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let Some((name, verb)) = name_and_verb.rsplit_once(':') else { return Err(no_such_verb()) };
    let groups = &node.groups().within(&scope);
    match verb {
        "take" => take(groups, &place, name, request).await,
        "done" => done(groups, name, request).await,
        "failed" => failed(groups, name, request).await,
        "renew" => renew(groups, name, request).await,
        "retry" => retry(groups, &by, name, request).await,
        "skip" => skip(groups, &by, name, request).await,
        _ => Err(no_such_verb()),
    }
}

fn no_such_verb() -> Problem {
    let verbs = "`:take`, `:done`, `:failed`, `:renew`, `:retry` or `:skip`";
    Problem::new(&codes::NO_SUCH_ROUTE, format!("a group accepts {verbs}"))
}

/// Creates a consumer group. To create it again with the same settings does no harm.
#[cfg_attr(feature = "openapi", utoipa::path(
    put, path = "/v1/groups/{group}", operation_id = "create_group", tag = "groups",
    params(("group" = String, Path, description = "1 to 64 letters, digits and `. _ - :`.")),
    request_body = Option<wire::GroupSettings>,
    responses(
        (status = 201, description = "The group is created.", body = wire::ConsumerGroup),
        (status = 200, description = "The group exists already.", body = wire::ConsumerGroup),
        (status = 409, description = "The group exists with different settings.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn create(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (group, is_new) =
        node.groups().within(&scope).create(&name, body::json_or_empty(request).await?).await?;
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    Ok((status, Json(group)).into_response())
}

/// Lists consumer groups by name.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/groups", operation_id = "list_groups", tag = "groups",
    params(wire::GroupFilter),
    responses((status = 200, description = "A page.", body = wire::GroupPage))
))]
async fn list(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    QueryParams(filter): QueryParams<wire::GroupFilter>,
) -> Result<Json<wire::GroupPage>, Problem> {
    node.groups().within(&scope).list(filter).await.map(Json)
}

/// Shows a consumer group, with a page of the keys whose events fail.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/groups/{group}", operation_id = "show_group", tag = "groups",
    params(("group" = String, Path, description = "The group's name."), wire::FailingFilter),
    responses(
        (status = 200, description = "The group's state.", body = wire::ConsumerGroup),
        (status = 404, description = "There is no such group.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn show(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
    QueryParams(filter): QueryParams<wire::FailingFilter>,
) -> Result<Json<wire::ConsumerGroup>, Problem> {
    node.groups().within(&scope).show(&name, filter).await.map(Json)
}

/// Deletes a consumer group, with its position. The events stay in the store.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/groups/{group}", operation_id = "delete_group", tag = "groups",
    params(("group" = String, Path, description = "The group's name.")),
    responses(
        (status = 204, description = "The group is deleted."),
        (status = 404, description = "There is no such group.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn delete(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(Caller(by)): Extension<Caller>,
    PathParam(name): PathParam,
    _: NoQuery,
) -> Result<StatusCode, Problem> {
    node.groups().within(&scope).delete(&name, &by).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Takes events to handle, and waits if there are none.
///
/// Until the lease is over, no other worker gets events with the same keys.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/groups/{group}:take", operation_id = "take_events", tag = "groups",
    params(("group" = String, Path, description = "The group's name.")),
    request_body = Option<wire::TakeEvents>,
    responses(
        (status = 200, description = "The events. Without any, the wait is over.",
            body = wire::TakenEvents),
        (status = 404, description = "There is no such group.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn take(
    groups: &Groups,
    place: &RequestPermit,
    name: &str,
    request: Request,
) -> Result<Response, Problem> {
    Ok(Json(groups.take(name, body::json_or_empty(request).await?, place).await?).into_response())
}

/// Acknowledges events: they are handled, and no worker gets them again. To send this again does no
/// harm.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/groups/{group}:done", operation_id = "events_done", tag = "groups",
    params(("group" = String, Path, description = "The group's name.")),
    request_body = wire::EventsDone,
    responses(
        (status = 204, description = "The progress is recorded."),
        (status = 409, description = "An earlier event with the same key is not handled.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 410, description = "The worker no longer has these events.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn done(groups: &Groups, name: &str, request: Request) -> Result<Response, Problem> {
    groups.done(name, body::json(request).await?).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Says that the handler of an event has failed. It is tried again as the group's `retry` says.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/groups/{group}:failed", operation_id = "event_failed", tag = "groups",
    params(("group" = String, Path, description = "The group's name.")),
    request_body = wire::EventFailed,
    responses(
        (status = 200, description = "What happens to the event.", body = wire::AfterFailure),
        (status = 409, description = "An earlier event with the same key is not handled.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 410, description = "The worker no longer has this event.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn failed(groups: &Groups, name: &str, request: Request) -> Result<Response, Problem> {
    Ok(Json(groups.failed(name, body::json(request).await?).await?).into_response())
}

/// Extends a lease to its full time.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/groups/{group}:renew", operation_id = "renew_events", tag = "groups",
    params(("group" = String, Path, description = "The group's name.")),
    request_body = wire::RenewEvents,
    responses(
        (status = 200, description = "The lease is extended.", body = wire::RenewedEvents),
        (status = 410, description = "The worker no longer has the events.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn renew(groups: &Groups, name: &str, request: Request) -> Result<Response, Problem> {
    Ok(Json(groups.renew(name, body::json(request).await?).await?).into_response())
}

/// Has the events of parked keys handled again, and tries failing events at once.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/groups/{group}:retry", operation_id = "retry_keys", tag = "groups",
    params(("group" = String, Path, description = "The group's name.")),
    request_body = Option<wire::RetryKeys>,
    responses(
        (status = 200, description = "The number of keys.", body = wire::RetriedKeys),
        (status = 409, description = "No event with this key fails.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn retry(
    groups: &Groups,
    by: &str,
    name: &str,
    request: Request,
) -> Result<Response, Problem> {
    Ok(Json(groups.retry(name, body::json_or_empty(request).await?, by).await?).into_response())
}

/// Skips the event for which a key is parked. The events after it are handled.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/groups/{group}:skip", operation_id = "skip_event", tag = "groups",
    params(("group" = String, Path, description = "The group's name.")),
    request_body = wire::SkipEvent,
    responses(
        (status = 204, description = "The event is skipped."),
        (status = 409, description = "The key is not parked, or for another event.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn skip(
    groups: &Groups,
    by: &str,
    name: &str,
    request: Request,
) -> Result<Response, Problem> {
    groups.skip(name, body::json(request).await?, by).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
