//! Distributed locks: takes, renews, releases and shows them.

use axum::{
    Extension,
    extract::{Request, State},
    http::{Method, StatusCode},
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_node::locks::Locks;

use super::Api;
use crate::http::{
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
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    const GET: Method = Method::GET;
    const POST: Method = Method::POST;
    let to_lock = Access::Verb(&[("acquire", Write), ("release", Operate)]);
    Routes::default()
        .scoped(GET, "/v1/locks", Read, list)
        .scoped(GET, "/v1/lock-waits", Read, waits)
        .scoped(GET, "/v1/locks/{*name}", Read, show)
        .scoped(POST, "/v1/locks/{*name}", to_lock, tell)
        .scoped(POST, "/v1/leases:renew", Write, renew_many)
        .scoped(POST, "/v1/leases/{lease}", Access::Verb(&[("renew", Write)]), renew)
        .scoped(Method::DELETE, "/v1/leases/{lease}", Write, release)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(
    paths(list, waits, show, acquire, take_away, renew, renew_many, release),
    components(schemas(wire::LockHeld))
)]
pub(crate) struct Document;

/// Passes `POST /v1/locks/{name}:verb` to the handler of the verb.
async fn tell(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(by): Extension<Caller>,
    Extension(place): Extension<RequestPermit>,
    PathParam(name_and_verb): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let locks = &api.locks().within(&scope);
    match name_and_verb.rsplit_once(':') {
        Some((name, "acquire")) => acquire(locks, &place, name, request).await,
        Some((name, "release")) => take_away(locks, &by, name, request).await,
        _ => Err(Problem::new(&codes::NO_SUCH_ROUTE, "a lock accepts `:acquire` or `:release`")),
    }
}

/// Acquires a lock, and waits for it if others hold it.
///
/// The answer has a fencing token. Give it to the resource with each write, so that the resource
/// can refuse writes of earlier holders.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/locks/{name}:acquire", tag = "locks",
    params(("name" = String, Path, description = "The lock's name. It can contain `/`.")),
    request_body = Option<wire::AcquireLock>,
    responses(
        (status = 200, description = "The lock is held.", body = wire::Lease),
        (status = 409, description = "Others hold the lock, and the wait timed out.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 410, description = "This request had the lock, and its lease has ended.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn acquire(
    locks: &Locks,
    place: &RequestPermit,
    name: &str,
    request: Request,
) -> Result<Response, Problem> {
    let wanted = body::json_or_empty(request).await?;
    Ok(Json(locks.acquire(name, wanted, place).await?).into_response())
}

/// Renews a lease.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/leases/{lease}:renew", tag = "locks",
    params(("lease" = String, Path, description = "The `lease` of the answer to `:acquire`.")),
    request_body = Option<wire::RenewLease>,
    responses(
        (status = 200, description = "The lease is renewed.", body = wire::Lease),
        (status = 410, description = "The lease has ended: others may hold the lock.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn renew(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(lease): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::Lease>, Problem> {
    let Some((lease, "renew")) = lease.rsplit_once(':') else {
        return Err(Problem::new(&codes::NO_SUCH_ROUTE, "a lease accepts `:renew`"));
    };
    Ok(Json(api.locks().within(&scope).renew(lease, body::json_or_empty(request).await?).await?))
}

/// Renews several leases at once.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/leases:renew", tag = "locks",
    request_body = wire::RenewLeases,
    responses((status = 200, description = "A result for each lease.", body = wire::RenewedLeases))
))]
async fn renew_many(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::RenewedLeases>, Problem> {
    Ok(Json(api.locks().within(&scope).renew_many(body::json(request).await?).await?))
}

/// Releases a lease. To release it again does no harm.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/leases/{lease}", tag = "locks",
    params(("lease" = String, Path, description = "The `lease` of the answer to `:acquire`.")),
    responses(
        (status = 204, description = "The lock is released."),
        (status = 410, description = "The lease had ended: others may have held the lock.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn release(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(lease): PathParam,
    _: NoQuery,
) -> Result<StatusCode, Problem> {
    api.locks().within(&scope).release(&lease).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Takes a lock away from its holders. They learn it when they renew their leases, and guarded
/// resources refuse their writes once the lock is granted again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/locks/{name}:release", tag = "locks",
    params(("name" = String, Path, description = "The lock's name.")),
    request_body = wire::TakeLock,
    responses(
        (status = 200, description = "The holders have lost the lock.", body = wire::Lock),
        (status = 410, description = "The holder with this token does not have the lock any more.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn take_away(
    locks: &Locks,
    Caller(by): &Caller,
    name: &str,
    request: Request,
) -> Result<Response, Problem> {
    Ok(Json(locks.take_away(name, body::json(request).await?, by).await?).into_response())
}

/// Shows a lock: its holders, its queue, and who held it before.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/locks/{name}", operation_id = "show_lock", tag = "locks",
    params(("name" = String, Path, description = "The lock's name.")),
    responses((status = 200, description = "The lock's state.", body = wire::Lock))
))]
async fn show(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
) -> Result<Json<wire::Lock>, Problem> {
    Ok(Json(api.locks().within(&scope).show(&name).await?))
}

/// Lists the locks that are held, by name.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/locks", operation_id = "list_locks", tag = "locks",
    params(wire::LockFilter),
    responses((status = 200, description = "A page.", body = wire::LockPage))
))]
async fn list(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    QueryParams(filter): QueryParams<wire::LockFilter>,
) -> Result<Json<wire::LockPage>, Problem> {
    Ok(Json(api.locks().within(&scope).list(filter).await?))
}

/// Shows who waits for whom.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/lock-waits", tag = "locks",
    responses((status = 200, description = "The requests that wait.", body = wire::LockWaits))
))]
async fn waits(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
) -> Result<Json<wire::LockWaits>, Problem> {
    Ok(Json(api.locks().within(&scope).waits().await?))
}
