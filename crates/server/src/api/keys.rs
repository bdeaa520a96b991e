//! Idempotency keys: a request that is sent twice is done once.

use axum::{
    Extension,
    extract::{Request, State},
    http::Method,
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_node::keys::{Keys, RESPONSE_BYTES_MAX};
use serde::Deserialize;

use super::{Api, credentials::HasHeaders as _};
use crate::http::{
    Problem,
    auth::{
        Caller,
        Role::{Operate, Read, Write},
        Scope,
    },
    body::{self, Bound, Json},
    codes,
    door::{Access, RequestPermit, Routes, Unchanged},
    path_param::PathParam,
    query_params::{NoQuery, QueryParams},
};

/// Longest body of a request with a response. JSON takes up to six bytes for each byte of the
/// largest one (`\u0000`); the rest is for its headers.
pub(super) const COMPLETE_BYTES_MAX: usize = 7 * RESPONSE_BYTES_MAX;

/// The state of a server that has keys: a node, or a proxy.
pub(crate) trait HasKeys: Clone + Send + Sync + 'static {
    fn keys(&self) -> &Keys;
}

impl HasKeys for Api {
    fn keys(&self) -> &Keys {
        Api::keys(self)
    }
}

impl HasKeys for Keys {
    fn keys(&self) -> &Keys {
        self
    }
}

/// The routes, and the roles that they need.
pub(crate) fn routes<S: HasKeys>() -> Routes<S> {
    const GET: Method = Method::GET;
    let to_key = Access::Verb(&[
        ("begin", Write),
        ("renew", Write),
        ("checkpoint", Write),
        ("complete", Write),
        ("release", Operate),
    ]);
    Routes::default()
        .scoped(GET, "/v1/keys", Read, list::<S>)
        .scoped(GET, "/v1/keys/{scope}/{key}", Read, show::<S>)
        .scoped(Method::POST, "/v1/keys/{scope}/{key}", to_key, tell::<S>)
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
async fn tell<S: HasKeys>(
    State(state): State<S>,
    Extension(by): Extension<Caller>,
    Extension(place): Extension<RequestPermit>,
    Extension(allowed): Extension<Scope>,
    PathParam(Name { scope, key: key_and_verb }): PathParam<Name>,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    // The service chooses the scope, and its callers choose the keys.
    allowed.check_name("scope", &scope)?;
    let keys = state.keys();
    match key_and_verb.rsplit_once(':') {
        Some((key, "begin")) => begin(keys, &place, &scope, key, request).await,
        Some((key, "renew")) => renew(keys, &scope, key, request).await,
        Some((key, "checkpoint")) => checkpoint(keys, &scope, key, request).await,
        Some((key, "complete")) => complete(keys, &scope, key, request).await,
        Some((key, "release")) => release(keys, &by, &scope, key, request).await,
        _ => {
            let verbs = "`:begin`, `:renew`, `:checkpoint`, `:complete` or `:release`";
            Err(Problem::new(&codes::NO_SUCH_ROUTE, format!("a key accepts {verbs}")))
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
        (status = 409, description = "The request is running, or its result is unknown.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 422, description = "The key was used for another request.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn begin(
    keys: &Keys,
    place: &RequestPermit,
    scope: &str,
    key: &str,
    request: Request,
) -> Result<Response, Problem> {
    let begun = keys.begin_with(scope, key, body::json_or_empty(request).await?, place).await?;
    let unchanged = matches!(begun, wire::BegunKey::Done(_)).then_some(Extension(Unchanged));
    Ok((unchanged, Json(begun)).into_response())
}

/// Extends the lease of a run.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/keys/{scope}/{key}:renew", operation_id = "renew_key", tag = "keys",
    params(Name),
    request_body = wire::RenewKey,
    responses(
        (status = 200, description = "The lease is extended.", body = wire::KeyLease),
        (status = 410, description = "Another run has replaced this one.",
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
        (status = 200, description = "Stored.", body = wire::KeyLease),
        (status = 410, description = "Another run has replaced this one.",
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
        (status = 200, description = "The result is stored.", body = wire::EndedKey),
        (status = 409, description = "This run already has a different result.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 410, description = "Another run has replaced this one.",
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
        (status = 409, description = "The request is done, or has failed permanently.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 410, description = "Another run has replaced the named one.",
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
    let released = keys.take_away(scope, key, body::json(request).await?, by).await?;
    Ok(Json(released.without_credentials()).into_response())
}

/// Shows a key: its runs, its recovery points, and the answer to its request.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/keys/{scope}/{key}", operation_id = "show_key", tag = "keys",
    params(Name),
    responses(
        (status = 200, description = "The key's state.", body = wire::IdempotencyKey),
        (status = 404, description = "The key is new, or has expired.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn show<S: HasKeys>(
    State(state): State<S>,
    Extension(allowed): Extension<Scope>,
    PathParam(Name { scope, key }): PathParam<Name>,
) -> Result<Json<wire::IdempotencyKey>, Problem> {
    allowed.check_name("scope", &scope)?;
    Ok(Json(state.keys().show(&scope, &key).await?.without_credentials()))
}

/// Lists idempotency keys, the last changed first.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/keys", operation_id = "list_keys", tag = "keys",
    params(wire::KeyFilter),
    responses((status = 200, description = "A page.", body = wire::KeyPage))
))]
async fn list<S: HasKeys>(
    State(state): State<S>,
    Extension(allowed): Extension<Scope>,
    QueryParams(filter): QueryParams<wire::KeyFilter>,
) -> Result<Json<wire::KeyPage>, Problem> {
    if allowed.within(&filter.scope).is_empty() {
        allowed.check_name("scope", &filter.scope)?;
    }
    let mut page = state.keys().list(filter).await?;
    page.keys.retain(|key| allowed.has_name(&key.scope));
    Ok(Json(page))
}
