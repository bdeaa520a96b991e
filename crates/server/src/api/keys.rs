//! Idempotency keys: a request that is sent twice is done once.

mod checks;
mod error;
mod secret;
mod service;
mod view;

use axum::{
    Extension,
    extract::{FromRef, Request, State},
    http::Method,
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use serde::Deserialize;

pub(crate) use self::checks::{RETAIN_MS_MIN, check_scope};
pub use self::{
    checks::{HEADERS_BYTES_MAX, RESPONSE_BYTES_MAX},
    error::KeyError,
    service::Keys,
};
use crate::{
    http::{
        Problem,
        asked::{Asked, Nothing},
        auth::{
            Caller,
            Role::{Operate, Read, Write},
        },
        body::{self, Bound, Json},
        codes,
        door::{Access, Place, Routes, Unchanged},
        path_param::PathParam,
    },
    transactions::checks::needed_reason,
};

/// Longest body of a request with a response. JSON takes up to six bytes for each byte of the
/// largest one (`\u0000`); the rest is for its headers.
const COMPLETE_BYTES_MAX: usize = 7 * RESPONSE_BYTES_MAX;

/// The routes, and the roles that they need. Their state needs only the keys.
pub(crate) fn routes<S>() -> Routes<S>
where
    Keys: FromRef<S>,
    S: Clone + Send + Sync + 'static,
{
    const GET: Method = Method::GET;
    let to_key = Access::Verb(&[
        ("begin", Write),
        ("renew", Write),
        ("checkpoint", Write),
        ("complete", Write),
        ("release", Operate),
    ]);
    Routes::default()
        .on(GET, "/v1/keys", Read, list)
        .on(GET, "/v1/keys/{scope}/{key}", Read, show)
        .on(Method::POST, "/v1/keys/{scope}/{key}", to_key, tell)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(list, show, begin, renew, checkpoint, complete, release))]
pub(crate) struct Document;

/// A key, as paths name it.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Path))]
struct Name {
    /// What the key belongs to, such as a service. After `:begin`, the `scope` of its answer.
    scope: String,
    /// The idempotency key.
    key: String,
}

/// Passes `POST /v1/keys/{scope}/{key}:verb` to the handler of the verb.
async fn tell(
    State(keys): State<Keys>,
    Extension(by): Extension<Caller>,
    Extension(place): Extension<Place>,
    PathParam(Name { scope, key: key_and_verb }): PathParam<Name>,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Response, Problem> {
    match key_and_verb.rsplit_once(':') {
        Some((key, "begin")) => begin(&keys, &place, &scope, key, request).await,
        Some((key, "renew")) => renew(&keys, &scope, key, request).await,
        Some((key, "checkpoint")) => checkpoint(&keys, &scope, key, request).await,
        Some((key, "complete")) => complete(&keys, &scope, key, request).await,
        Some((key, "release")) => release(&keys, &by, &scope, key, request).await,
        _ => {
            let verbs = "`:begin`, `:renew`, `:checkpoint`, `:complete` or `:release`";
            Err(Problem::new(&codes::NO_SUCH_ROUTE, format!("a key is told {verbs}")))
        }
    }
}

/// Begins the run of a request, or returns the answer to it.
///
/// Of all requests with the same scope, caller and key, one runs at a time. Its answer is stored
/// with `:complete`, and all later ones get it.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/keys/{scope}/{key}:begin", operation_id = "begin_key", tag = "keys",
    params(Name),
    request_body = Option<wire::BeginKey>,
    responses(
        (status = 200, description = "The request runs, or was done before.",
            body = wire::BegunKey),
        (status = 404, description = "With `look`: it is new, or may be tried again.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 409, description = "It is running, or it is not known what became of it.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 422, description = "The key was used for another request.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn begin(
    keys: &Keys,
    place: &Place,
    scope: &str,
    key: &str,
    request: Request,
) -> Result<Response, Problem> {
    let begin: wire::BeginKey = body::json_or_empty(request).await?;
    let waits = begin.wait_ms.is_some_and(|wait_ms| wait_ms > 0);
    if waits {
        // It may wait for a long time, and must not keep others from being served.
        place.wait()?;
    }
    let begun = keys.begin(scope, key, begin).await?;
    if waits {
        // If not, the run ends with its lease.
        place.check_alone().await?;
    }
    let unchanged = matches!(begun, wire::BegunKey::Done(_)).then_some(Extension(Unchanged));
    Ok((unchanged, Json(begun)).into_response())
}

/// Extends the lease of a run.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/keys/{scope}/{key}:renew", operation_id = "renew_key", tag = "keys",
    params(Name),
    request_body = wire::RenewKey,
    responses(
        (status = 200, description = "It is extended.", body = wire::KeyLease),
        (status = 410, description = "Another run has taken the place of this one.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn renew(keys: &Keys, scope: &str, key: &str, request: Request) -> Result<Response, Problem> {
    Ok(Json(keys.renew(scope, key, body::json(request).await?).await?).into_response())
}

/// Stores the result of a step, and extends the lease of the run.
///
/// If the run ends without an answer, the next one gets the result, and must not do the step again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/keys/{scope}/{key}:checkpoint", operation_id = "checkpoint_key", tag = "keys",
    params(Name),
    request_body = wire::CheckpointKey,
    responses(
        (status = 200, description = "It is stored.", body = wire::KeyLease),
        (status = 410, description = "Another run has taken the place of this one.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn checkpoint(
    keys: &Keys,
    scope: &str,
    key: &str,
    request: Request,
) -> Result<Response, Problem> {
    Ok(Json(keys.checkpoint(scope, key, body::json(request).await?).await?).into_response())
}

/// Ends a run, and stores the answer to its request. To send the same end again does no harm.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/keys/{scope}/{key}:complete", operation_id = "complete_key", tag = "keys",
    params(Name),
    request_body = wire::CompleteKey,
    responses(
        (status = 200, description = "The end is stored.", body = wire::EndedKey),
        (status = 409, description = "Another end of this run was stored before.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 410, description = "Another run has taken the place of this one.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn complete(
    keys: &Keys,
    scope: &str,
    key: &str,
    mut request: Request,
) -> Result<Response, Problem> {
    let Bound(bound) = request.extensions().get().copied().unwrap_or(Bound(0));
    request.extensions_mut().insert(Bound(bound.max(COMPLETE_BYTES_MAX)));
    Ok(Json(keys.complete(scope, key, body::json(request).await?).await?).into_response())
}

/// Takes a key away from its run, so that its request runs again when it is sent again.
///
/// The run is superseded. A key whose request is done, or has failed for good, stays as it is.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/keys/{scope}/{key}:release", operation_id = "release_key", tag = "keys",
    params(Name),
    request_body = wire::ReleaseKey,
    responses(
        (status = 200, description = "The request can run again.", body = wire::IdempotencyKey),
        (status = 409, description = "The request is done, or has failed for good.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 410, description = "Another run has taken the place of the one that was named.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn release(
    keys: &Keys,
    Caller(by): &Caller,
    scope: &str,
    key: &str,
    request: Request,
) -> Result<Response, Problem> {
    let mut release: wire::ReleaseKey = body::json(request).await?;
    release.reason = needed_reason(release.reason)?;
    Ok(Json(keys.release(scope, key, release, by).await?).into_response())
}

/// Shows a key: its runs, its recovery points, and the answer to its request.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/keys/{scope}/{key}", operation_id = "show_key", tag = "keys",
    params(Name),
    responses(
        (status = 200, description = "Its state.", body = wire::IdempotencyKey),
        (status = 404, description = "It is new, or forgotten.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn show(
    State(keys): State<Keys>,
    PathParam(Name { scope, key }): PathParam<Name>,
) -> Result<Json<wire::IdempotencyKey>, Problem> {
    Ok(Json(keys.show(&scope, &key).await?))
}

/// Lists idempotency keys, the last changed first.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/keys", operation_id = "list_keys", tag = "keys",
    params(wire::KeyFilter),
    responses((status = 200, description = "A page.", body = wire::KeyPage))
))]
async fn list(
    State(keys): State<Keys>,
    Asked(filter): Asked<wire::KeyFilter>,
) -> Result<Json<wire::KeyPage>, Problem> {
    Ok(Json(keys.list(filter).await?))
}
