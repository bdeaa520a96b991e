//! Distributed locks: takes, renews, releases and shows them.

mod checks;
mod service;
mod transactions;
mod view;
mod waits;

use axum::{
    Extension,
    extract::{Request, State},
    http::{Method, StatusCode},
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_core::lock::{Answer, End};

use self::checks::LeaseId;
pub use self::service::Locks;
pub(crate) use self::{
    checks::name,
    transactions::{Refused, Taken},
};
use crate::{
    features::Api,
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
    machines::NotAsked,
    transactions::checks::needed_reason,
};

/// Most leases that one request renews.
const RENEWED_MAX: usize = 1_000;

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    const GET: Method = Method::GET;
    const POST: Method = Method::POST;
    let to_lock = Access::Verb(&[("acquire", Write), ("release", Operate)]);
    Routes::default()
        .on(GET, "/v1/locks", Read, list)
        .on(GET, "/v1/lock-waits", Read, waits)
        .on(GET, "/v1/locks/{*name}", Read, show)
        .on(POST, "/v1/locks/{*name}", to_lock, tell)
        .on(POST, "/v1/leases:renew", Write, renew_many)
        .on(POST, "/v1/leases/{lease}", Access::Verb(&[("renew", Write)]), renew)
        .on(Method::DELETE, "/v1/leases/{lease}", Write, release)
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
    Extension(by): Extension<Caller>,
    Extension(place): Extension<Place>,
    PathParam(name_and_verb): PathParam,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Response, Problem> {
    match name_and_verb.rsplit_once(':') {
        Some((name, "acquire")) => acquire(&api, &place, name, request).await,
        Some((name, "release")) => take_away(&api, &by, name, request).await,
        _ => Err(Problem::new(&codes::NO_SUCH_ROUTE, "a lock is told `:acquire` or `:release`")),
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
        (status = 409, description = "Others hold it, and the wait is over.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 410, description = "This request had the lock, and its lease has ended.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn acquire(
    api: &Api,
    place: &Place,
    name: &str,
    request: Request,
) -> Result<Response, Problem> {
    let name = checks::name(name)?;
    let wanted: wire::AcquireLock = body::json_or_empty(request).await?;
    let (wanted, wait_ms) = checks::acquire(wanted)?;
    if wait_ms > 0 {
        // It may wait for a long time, and must not keep others from being served.
        place.wait()?;
    }
    let answer = api.locks.acquire(&name, wanted, wait_ms).await?;
    if let Err(not_alone) = place.check_alone().await {
        if let Answer::Granted { token, .. } = answer {
            api.locks.release_later(&name, token);
        }
        return Err(not_alone);
    }
    match answer {
        Answer::Granted { token, left_ms, waited_ms } => Ok(Json(wire::Lease {
            lease: LeaseId { token, lock: name.clone() }.text(api.locks.secret()),
            lock: name.as_ref().into(),
            token,
            ttl_ms: left_ms.unwrap_or_default(),
            waited_ms,
        })
        .into_response()),
        Answer::Held { place } => Err(Refused::Held(api.locks.held(&name, place).await?).into()),
        Answer::Deadlock { cycle } => Err(Refused::Deadlock(cycle).into()),
        Answer::OtherRequest => {
            let detail = "the same `request` was sent before with another `owner` or `mode`";
            Err(Problem::new(&codes::REQUEST_REUSED, detail))
        }
        other => Err(not_held(&name, other)),
    }
}

/// Renews a lease.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/leases/{lease}:renew", tag = "locks",
    params(("lease" = String, Path, description = "The `lease` of the answer to `:acquire`.")),
    request_body = Option<wire::RenewLease>,
    responses(
        (status = 200, description = "It is renewed.", body = wire::Lease),
        (status = 410, description = "The lease has ended: others may hold the lock.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn renew(
    State(api): State<Api>,
    PathParam(lease): PathParam,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Json<wire::Lease>, Problem> {
    let Some((lease, "renew")) = lease.rsplit_once(':') else {
        return Err(Problem::new(&codes::NO_SUCH_ROUTE, "a lease is told `:renew`"));
    };
    let id = LeaseId::parse(lease, api.locks.secret())?;
    let wire::RenewLease { ttl_ms } = body::json_or_empty(request).await?;
    match api.locks.renew(&id, checks::ttl(ttl_ms)?).await? {
        Answer::Renewed { left_ms: ttl_ms } => {
            let LeaseId { token, lock } = id;
            let (lease, lock) = (lease.into(), lock.as_ref().into());
            Ok(Json(wire::Lease { lease, lock, token, ttl_ms, waited_ms: 0 }))
        }
        other => Err(not_held(&id.lock, other)),
    }
}

/// Renews several leases at once.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/leases:renew", tag = "locks",
    request_body = wire::RenewLeases,
    responses((status = 200, description = "What became of each.", body = wire::RenewedLeases))
))]
async fn renew_many(
    State(api): State<Api>,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Json<wire::RenewedLeases>, Problem> {
    let wire::RenewLeases { leases, ttl_ms } = body::json(request).await?;
    if leases.len() > RENEWED_MAX {
        let detail = format!("`leases` has {} entries; the limit is {RENEWED_MAX}", leases.len());
        return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure("Send several requests."));
    }
    let ttl_ms = checks::ttl(ttl_ms)?;
    let mut done = wire::RenewedLeases::default();
    let (mut known, mut ids) = (Vec::new(), Vec::new());
    for lease in leases {
        match LeaseId::parse(&lease, api.locks.secret()) {
            Ok(id) => {
                known.push(lease);
                ids.push(id);
            }
            // Its log is gone, or it is another node's. The others must be renewed all the same.
            Err(_) => drop(done.lost.insert(lease, "unknown".into())),
        }
    }
    for (lease, answer) in known.into_iter().zip(api.locks.renew_all(&ids, ttl_ms).await) {
        let why = match answer {
            Ok(Answer::Renewed { left_ms }) => {
                done.renewed.insert(lease, left_ms);
                continue;
            }
            Ok(Answer::Ended { end: End::Released }) => "released",
            Ok(Answer::Ended { end: End::Lost }) => "lost",
            Ok(Answer::Ended { end: End::TakenAway }) => "taken_away",
            Ok(Answer::Ended { end: End::Forgotten }) => "forgotten",
            Ok(_) => "unknown",
            Err(NotAsked::Damaged) => "damaged",
            Err(not_asked) => return Err(not_asked.into()),
        };
        done.lost.insert(lease, why.into());
    }
    Ok(Json(done))
}

/// Releases a lease. To release it again does no harm.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/leases/{lease}", tag = "locks",
    params(("lease" = String, Path, description = "The `lease` of the answer to `:acquire`.")),
    responses(
        (status = 204, description = "It is released."),
        (status = 410, description = "It was lost before: others may have held the lock.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn release(
    State(api): State<Api>,
    PathParam(lease): PathParam,
    _: Asked<Nothing>,
) -> Result<StatusCode, Problem> {
    let id = LeaseId::parse(&lease, api.locks.secret())?;
    match api.locks.release(&id).await? {
        Answer::Ended { end: End::Released } => Ok(StatusCode::NO_CONTENT),
        other => Err(not_held(&id.lock, other)),
    }
}

/// Takes a lock away from its holders. They learn it when they renew their leases, and guarded
/// resources refuse their writes once the lock is granted again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/locks/{name}:release", tag = "locks",
    params(("name" = String, Path, description = "The lock's name.")),
    request_body = wire::TakeLock,
    responses(
        (status = 200, description = "Nobody of them holds it any more.", body = wire::Lock),
        (status = 410, description = "The holder with this token does not have the lock any more.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn take_away(
    api: &Api,
    Caller(by): &Caller,
    name: &str,
    request: Request,
) -> Result<Response, Problem> {
    let name = checks::name(name)?;
    let wire::TakeLock { reason, token } = body::json(request).await?;
    match api.locks.take_away(&name, token, &needed_reason(reason)?, by).await? {
        Answer::TakenAway { .. } => Ok(Json(api.locks.show(&name).await?).into_response()),
        other => Err(not_held(&name, other).cure("Look who has the lock now.")),
    }
}

/// Shows a lock: its holders, its queue, and who held it before.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/locks/{name}", operation_id = "show_lock", tag = "locks",
    params(("name" = String, Path, description = "The lock's name.")),
    responses((status = 200, description = "Its state.", body = wire::Lock))
))]
async fn show(
    State(api): State<Api>,
    PathParam(name): PathParam,
) -> Result<Json<wire::Lock>, Problem> {
    Ok(Json(api.locks.show(&checks::name(&name)?).await?))
}

/// Lists the locks that are held, by name.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/locks", operation_id = "list_locks", tag = "locks",
    params(wire::LockFilter),
    responses((status = 200, description = "A page.", body = wire::LockPage))
))]
async fn list(
    State(api): State<Api>,
    Asked(filter): Asked<wire::LockFilter>,
) -> Result<Json<wire::LockPage>, Problem> {
    checks::limit(filter.limit)?;
    Ok(Json(api.locks.list(filter).await?))
}

/// Shows who waits for whom.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/lock-waits", tag = "locks",
    responses((status = 200, description = "The requests that wait.", body = wire::LockWaits))
))]
async fn waits(State(api): State<Api>) -> Result<Json<wire::LockWaits>, Problem> {
    Ok(Json(api.locks.waits().await?))
}

/// The problem that a lease is not held.
fn not_held(lock: &str, answer: Answer) -> Problem {
    match answer {
        Answer::NoSuchLease => {
            let detail = format!("lock {lock:?} never had this lease");
            Problem::new(&codes::NO_SUCH_LEASE, detail)
        }
        Answer::Busy => Problem::new(&codes::BUSY, "too many requests wait for this lock"),
        Answer::Ended { .. } => {
            let detail = format!("the lease of lock {lock:?} {}", ended(&answer));
            Problem::new(&codes::LEASE_LOST, detail)
        }
        _ => Problem::new(&codes::BUG_HERE, "the lock's machine gave an answer of another kind"),
    }
}

/// Why a lease is not held.
fn ended(answer: &Answer) -> &'static str {
    match answer {
        Answer::Ended { end: End::Released } => "was released",
        Answer::Ended { end: End::Lost } => "was not renewed in time",
        Answer::Ended { end: End::TakenAway } => "was taken away by an operator",
        Answer::Ended { end: End::Forgotten } => "has ended; it is not known any more how",
        _ => "never existed",
    }
}

impl From<NotAsked> for Problem {
    fn from(not_asked: NotAsked) -> Self {
        match not_asked {
            NotAsked::NotTaken(not_taken) => not_taken.into(),
            NotAsked::Unknown => Self::new(&codes::NOT_WRITTEN, not_asked.to_string()),
            NotAsked::Damaged => {
                let detail = "its records in the log are damaged, so its state is unknown";
                Self::new(&codes::DAMAGED, detail)
            }
        }
    }
}
