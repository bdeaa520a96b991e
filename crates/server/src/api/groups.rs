//! Consumer groups: workers that share the events of the store.

mod bodies;
mod checks;
mod keys;
mod metrics;
mod reader;
mod service;
mod troubles;
mod view;

use std::sync::Arc;

use axum::{
    Extension,
    extract::{FromRef, Request, State},
    http::{Method, StatusCode},
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_core::group::{Answer, Ask};

pub(crate) use self::service::Groups;
use crate::{
    http::{
        Problem,
        asked::{Asked, Nothing},
        auth::{
            Caller,
            Role::{Operate, Read, Write},
        },
        body::{self, Json},
        codes,
        door::{Access, Place, Routes},
        path_param::PathParam,
    },
    transactions::checks::needed_reason,
};

/// The routes, and the roles that they need. Their state needs only the groups.
pub(crate) fn routes<S>() -> Routes<S>
where
    Groups: FromRef<S>,
    S: Clone + Send + Sync + 'static,
{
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
        .on(Method::GET, "/v1/groups", Read, list)
        .on(Method::GET, GROUP, Read, show)
        .on(Method::PUT, GROUP, Write, create)
        .on(Method::DELETE, GROUP, Operate, delete)
        .on(Method::POST, GROUP, to_group, tell)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(list, show, create, delete, take, done, failed, renew, retry, skip))]
pub(crate) struct Document;

/// Passes `POST /v1/groups/{group}:verb` to the handler of the verb.
async fn tell(
    State(groups): State<Groups>,
    Extension(by): Extension<Caller>,
    Extension(place): Extension<Place>,
    PathParam(name_and_verb): PathParam,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Response, Problem> {
    let Some((name, verb)) = name_and_verb.rsplit_once(':') else { return Err(no_such_verb()) };
    let name = checks::name(name)?;
    match verb {
        "take" => take(&groups, &place, &name, request).await,
        "done" => done(&groups, &name, request).await,
        "failed" => failed(&groups, &name, request).await,
        "renew" => renew(&groups, &name, request).await,
        "retry" => retry(&groups, &by, &name, request).await,
        "skip" => skip(&groups, &by, &name, request).await,
        _ => Err(no_such_verb()),
    }
}

fn no_such_verb() -> Problem {
    let verbs = "`:take`, `:done`, `:failed`, `:renew`, `:retry` or `:skip`";
    Problem::new(&codes::NO_SUCH_ROUTE, format!("a group is told {verbs}"))
}

/// Creates a consumer group. To create it again with the same settings does no harm.
#[cfg_attr(feature = "openapi", utoipa::path(
    put, path = "/v1/groups/{group}", operation_id = "create_group", tag = "groups",
    params(("group" = String, Path, description = "1 to 64 letters, digits and `. _ - :`.")),
    request_body = Option<wire::GroupSettings>,
    responses(
        (status = 201, description = "It is new.", body = wire::ConsumerGroup),
        (status = 200, description = "It was there already.", body = wire::ConsumerGroup),
        (status = 409, description = "It has other settings.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn create(
    State(groups): State<Groups>,
    PathParam(name): PathParam,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Response, Problem> {
    let name = checks::name(&name)?;
    let is_new = groups.create(&name, body::json_or_empty(request).await?).await?;
    let group = groups.show(&name, wire::FailingFilter::default()).await?;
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
    State(groups): State<Groups>,
    Asked(filter): Asked<wire::GroupFilter>,
) -> Result<Json<wire::GroupPage>, Problem> {
    Ok(Json(groups.list(filter).await?))
}

/// Shows a consumer group, with a page of the keys whose events fail.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/groups/{group}", operation_id = "show_group", tag = "groups",
    params(("group" = String, Path, description = "The group's name."), wire::FailingFilter),
    responses(
        (status = 200, description = "Its state.", body = wire::ConsumerGroup),
        (status = 404, description = "There is no such group.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn show(
    State(groups): State<Groups>,
    PathParam(name): PathParam,
    Asked(filter): Asked<wire::FailingFilter>,
) -> Result<Json<wire::ConsumerGroup>, Problem> {
    Ok(Json(groups.show(&checks::name(&name)?, filter).await?))
}

/// Deletes a consumer group, with its position. The events stay in the store.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/groups/{group}", operation_id = "delete_group", tag = "groups",
    params(("group" = String, Path, description = "The group's name.")),
    responses(
        (status = 204, description = "It is deleted."),
        (status = 404, description = "There is no such group.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn delete(
    State(groups): State<Groups>,
    Extension(Caller(by)): Extension<Caller>,
    PathParam(name): PathParam,
    _: Asked<Nothing>,
) -> Result<StatusCode, Problem> {
    let name = checks::name(&name)?;
    match groups.ask(&name, Ask::Delete).await? {
        Answer::Deleted => {
            groups.0.troubles.forget(&name);
            tracing::warn!(group = &*name, by, "an operator deleted a consumer group");
            Ok(StatusCode::NO_CONTENT)
        }
        other => Err(view::refused(&name, other)),
    }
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
    place: &Place,
    name: &Arc<str>,
    request: Request,
) -> Result<Response, Problem> {
    let take: wire::TakeEvents = body::json_or_empty(request).await?;
    let waits = take.wait_ms.is_some_and(|wait_ms| wait_ms > 0);
    if waits {
        // It may wait for a long time, and must not keep others from being served.
        place.wait()?;
    }
    let taken = groups.take(name, take, place).await?;
    if waits {
        // If not, the lease ends by itself.
        place.check_alone().await?;
    }
    Ok(Json(taken).into_response())
}

/// Acknowledges events: they are handled, and no worker gets them again. To send this again does no
/// harm.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/groups/{group}:done", operation_id = "events_done", tag = "groups",
    params(("group" = String, Path, description = "The group's name.")),
    request_body = wire::EventsDone,
    responses(
        (status = 204, description = "This is recorded."),
        (status = 409, description = "An earlier event with the same key is not handled.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 410, description = "The worker no longer has these events.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn done(groups: &Groups, name: &Arc<str>, request: Request) -> Result<Response, Problem> {
    let wire::EventsDone { lease, positions, release } = body::json(request).await?;
    let ask = Ask::Done { lease: checks::lease(&lease)?, events: positions, is_last: release };
    match groups.ask(name, ask).await? {
        Answer::Done => Ok(StatusCode::NO_CONTENT.into_response()),
        other => Err(view::refused(name, other)),
    }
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
async fn failed(groups: &Groups, name: &Arc<str>, request: Request) -> Result<Response, Problem> {
    let wire::EventFailed { lease, position, reason } = body::json(request).await?;
    let (lease, reason) = (checks::lease(&lease)?, checks::failure(reason));
    let after = match groups.ask(name, Ask::Failed { lease, position, reason }).await? {
        Answer::TriesAgain { after_ms } => wire::AfterFailure::Retry { after_ms },
        Answer::Parked => wire::AfterFailure::Parked,
        Answer::Skipped => wire::AfterFailure::Skipped,
        other => return Err(view::refused(name, other)),
    };
    Ok(Json(after).into_response())
}

/// Extends a lease to its full time.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/groups/{group}:renew", operation_id = "renew_events", tag = "groups",
    params(("group" = String, Path, description = "The group's name.")),
    request_body = wire::RenewEvents,
    responses(
        (status = 200, description = "It is extended.", body = wire::RenewedEvents),
        (status = 410, description = "The worker no longer has the events.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn renew(groups: &Groups, name: &Arc<str>, request: Request) -> Result<Response, Problem> {
    let wire::RenewEvents { lease } = body::json(request).await?;
    match groups.ask(name, Ask::Renew { lease: checks::lease(&lease)? }).await? {
        Answer::Renewed { left_ms: lease_ms } => {
            Ok(Json(wire::RenewedEvents { lease_ms }).into_response())
        }
        other => Err(view::refused(name, other)),
    }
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
    Caller(by): &Caller,
    name: &Arc<str>,
    request: Request,
) -> Result<Response, Problem> {
    let wire::RetryKeys { key } = body::json_or_empty(request).await?;
    match groups.ask(name, Ask::Retry { key: key.as_deref().map(Into::into) }).await? {
        Answer::Resumed { keys } => {
            tracing::info!(group = &**name, key, keys, by, "an operator has events tried again");
            Ok(Json(wire::RetriedKeys { keys: keys as u64 }).into_response())
        }
        other => Err(view::refused(name, other)),
    }
}

/// Skips the event for which a key is parked. The events after it are handled.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/groups/{group}:skip", operation_id = "skip_event", tag = "groups",
    params(("group" = String, Path, description = "The group's name.")),
    request_body = wire::SkipEvent,
    responses(
        (status = 204, description = "It is skipped."),
        (status = 409, description = "The key is not parked, or for another event.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn skip(
    groups: &Groups,
    Caller(by): &Caller,
    name: &Arc<str>,
    request: Request,
) -> Result<Response, Problem> {
    let wire::SkipEvent { key, position, reason } = body::json(request).await?;
    let why = format!("{by}: {}", needed_reason(reason)?).into();
    match groups.ask(name, Ask::Skip { key: key.into(), position, why }).await? {
        Answer::Skipped => Ok(StatusCode::NO_CONTENT.into_response()),
        other => Err(view::refused(name, other)),
    }
}
