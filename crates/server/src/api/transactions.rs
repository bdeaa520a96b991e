//! Transactions: runs and shows them, and gives them commands.

pub mod bulk;
pub mod checks;
mod convert;

use axum::{
    Extension,
    extract::{Request, State},
    http::{HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use handfast_client::wire::{self, Outcome};
use handfast_core::id::check_name;
use handfast_runtime::now_ms;

use self::checks::{Rules, Trace};
use crate::{
    features::Api,
    http::{
        Problem,
        asked::{Asked, How, Nothing},
        auth::{
            Caller,
            Role::{Operate, Read, Write},
        },
        body::{self, Json},
        codes,
        door::{Access, Gid, Place, Routes},
        path_param::PathParam,
    },
    node::{Command, Rejected},
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    const GET: Method = Method::GET;
    const POST: Method = Method::POST;
    // A gid can contain colons. Only the last one separates it from the verb.
    let to_transaction = Access::Verb(&[
        ("commit", Write),
        ("abort", Write),
        ("retry", Operate),
        ("edit", Operate),
        ("resolve", Operate),
        ("rerun", Operate),
    ]);
    Routes::default()
        .on(GET, "/v1/transactions", Read, list)
        .on(POST, "/v1/transactions", Write, begin)
        .on(GET, "/v1/transactions/{gid}", Read, show)
        .on(POST, "/v1/transactions/{gid}/branches", Write, add)
        .on(POST, "/v1/transactions/{gid}", to_transaction, tell)
        .on(POST, "/v1/transactions:commit", Operate, bulk::commit)
        .on(POST, "/v1/transactions:abort", Operate, bulk::abort)
        .on(POST, "/v1/transactions:retry", Operate, bulk::retry)
        .on(POST, "/v1/transactions:edit", Operate, bulk::edit)
        .on(POST, "/v1/transactions:resolve", Operate, bulk::resolve)
        .on(POST, "/v1/transactions:rerun", Operate, bulk::rerun)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(
    paths(
        begin,
        list,
        show,
        commit,
        abort,
        retry,
        edit,
        resolve,
        rerun,
        add,
        bulk::commit,
        bulk::abort,
        bulk::retry,
        bulk::edit,
        bulk::resolve,
        bulk::rerun,
    ),
    // Schemas that no operation names as its only answer.
    components(schemas(wire::BulkDone, wire::DryRun))
)]
pub(crate) struct Document;

/// Runs a transaction: all of it happens, or none of it does.
///
/// The request waits for the outcome, unless `wait` is `none`. The same gid with the same content
/// is the same transaction: if it is sent again, it gets the same answer.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions", tag = "transactions",
    request_body = wire::BeginTransaction,
    responses(
        (status = 200, description = "Committed.", body = wire::Transaction),
        (status = 202, description = "Not known yet, or held: ask at `Location`.",
            body = wire::Transaction,
            headers(("Location" = String, description = "Where to ask."))),
        (status = 409, description = "Aborted; nothing of it happened.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 422, description = "The request itself is wrong; nothing of it happened.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn begin(
    State(api): State<Api>,
    Extension(place): Extension<Place>,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Response, Problem> {
    let trace = Trace::of(request.headers());
    let wanted: wire::BeginTransaction = body::json(request).await?;
    run(&api, &place, wanted, &trace, None).await
}

/// Runs a transaction. `trace` is the trace context of the caller. `saga` is the saga from which
/// the transaction was made, with its version.
pub(crate) async fn run(
    api: &Api,
    place: &Place,
    wanted: wire::BeginTransaction,
    trace: &Trace,
    saga: Option<String>,
) -> Result<Response, Problem> {
    let mut begin = api.rules.begin(wanted, trace, now_ms())?;
    if let Some(terms) = &mut begin.terms {
        terms.saga = saga;
    }
    if !begin.locks.names.is_empty() {
        // Those who hold the locks need the place to release them.
        place.wait()?;
    }
    note_gid(&begin.gid);
    let gid = begin.gid.clone();
    let began = api.node.begin(begin).await.map_err(Problem::from);
    let mut response = began.map_or_else(IntoResponse::into_response, outcome);
    if !response.status().is_success() {
        response.extensions_mut().insert(Gid(gid));
    }
    Ok(response)
}

/// Lists transactions, the newest first.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/transactions", tag = "transactions",
    params(wire::ListFilter),
    responses((status = 200, description = "A page.", body = wire::TransactionPage))
))]
async fn list(
    State(api): State<Api>,
    Asked(filter): Asked<wire::ListFilter>,
) -> Result<Json<wire::TransactionPage>, Problem> {
    check_limit(&api.rules, filter.limit)?;
    match api.node.list(filter).await {
        Ok(page) => Ok(Json(page)),
        Err(Rejected::WrongState(why)) => Err(Problem::new(&codes::BAD_QUERY, why)),
        Err(rejected) => Err(rejected.into()),
    }
}

/// Shows the current state of a transaction, with its timeline.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/transactions/{gid}", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid.")),
    responses((status = 200, description = "What is known.", body = wire::Transaction))
))]
async fn show(
    State(api): State<Api>,
    PathParam(gid): PathParam,
) -> Result<Json<wire::Transaction>, Problem> {
    let gid = checked_gid(&gid)?;
    Ok(Json(api.node.transaction(gid).await?))
}

/// Adds a branch to an open transaction.
///
/// A step is done before this request is answered, and the answer has its output. If it takes
/// longer than the node lets requests wait, the answer is 202.
///
/// Every other branch is only recorded, and runs after `:commit`. This also applies to a step that
/// comes after a branch that prepares. If the same branch is sent again, it is still one branch.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}/branches", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid.")),
    request_body = wire::Branch,
    responses(
        (status = 200, description = "Done, or taken.", body = wire::Transaction),
        (status = 202, description = "Not known yet: ask again.", body = wire::Transaction),
        (status = 409, description = "The transaction is aborted, or not open.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn add(
    State(api): State<Api>,
    PathParam(gid): PathParam,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Response, Problem> {
    let gid = checked_gid(&gid)?;
    let branch: wire::Branch = body::json(request).await?;
    let branch = api.rules.add(&api.node.present(gid).await?, branch, now_ms())?;
    let (is_taken, known) = api.node.add(gid, branch, api.rules.limits.wait_ms_max).await?;
    Ok(match is_taken {
        true => Json(known).into_response(),
        false => outcome(known),
    })
}

/// The transaction and the options of a command, as its address and query say.
struct ToOne<'a> {
    api: &'a Api,
    by: &'a Caller,
    gid: &'a str,
    dry_run: bool,
    anyway: bool,
    fresh_key: bool,
}

/// Passes `POST /v1/transactions/{gid}:verb` to the handler of the verb. A gid can contain colons;
/// only the last one separates it from the verb.
async fn tell(
    State(api): State<Api>,
    Extension(by): Extension<Caller>,
    PathParam(gid_and_verb): PathParam,
    Asked(how): Asked<How>,
    request: Request,
) -> Result<Response, Problem> {
    let (gid, verb) = gid_and_verb.rsplit_once(':').unwrap_or((&gid_and_verb, ""));
    if !["commit", "abort", "retry", "edit", "resolve", "rerun"].contains(&verb) {
        let detail = "a transaction is told `:commit`, `:abort`, `:retry`, `:edit`, `:resolve` or \
                      `:rerun`";
        return Err(Problem::new(&codes::NO_SUCH_ROUTE, detail));
    }
    let (dry_run, anyway) = (how.is_dry(None)?, how.is_anyway(verb)?);
    let fresh_key = how.is_fresh(verb)?;
    let to = ToOne { api: &api, by: &by, gid: checked_gid(gid)?, dry_run, anyway, fresh_key };
    match verb {
        "commit" => commit(to, request).await,
        "abort" => abort(to, request).await,
        "retry" => retry(to, request).await,
        "edit" => edit(to, request).await,
        "rerun" => rerun(to, request).await,
        _ => resolve(to, request).await,
    }
}

impl ToOne<'_> {
    /// Gives the command. `then` makes the answer from the state of the transaction after it.
    async fn give(
        self,
        (command, reason): (Command, String),
        then: fn(wire::Transaction) -> Response,
    ) -> Result<Response, Problem> {
        let Self { api, by, gid, dry_run, .. } = self;
        let why = (reason.as_str(), by.0.as_str());
        if dry_run {
            return Ok(Json(api.node.dry_run(gid, command, why).await?).into_response());
        }
        let wait_ms = api.rules.limits.wait_ms_max;
        Ok(then(api.node.command(gid, command, why, wait_ms).await?))
    }
}

/// Commits a transaction that is held or open.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:commit", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), How),
    request_body = Option<wire::Because>,
    responses(
        (status = 200, description = "Committed.", body = wire::Transaction),
        (status = 202, description = "Not known yet: ask again.", body = wire::Transaction),
        (status = 409, description = "It is aborted, or not held.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn commit(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    to.give((Command::Commit, because(body).await?), outcome).await
}

/// Aborts a transaction that is not decided.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:abort", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), How),
    request_body = Option<wire::Because>,
    responses(
        (status = 200, description = "Aborted, as asked.", body = wire::Transaction),
        (status = 202, description = "Not known yet: ask again.", body = wire::Transaction),
        (status = 409, description = "It is decided: it is committed.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn abort(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let reason = because(body).await?;
    let aborted = |told: wire::Transaction| match told.outcome {
        Outcome::Aborted => Json(told).into_response(),
        Outcome::Unknown => outcome(told),
        Outcome::Committed => {
            Problem::new(&codes::WRONG_STATE, "it is committed").with(told).into_response()
        }
    };
    to.give((Command::Abort, reason), aborted).await
}

/// Tries the waiting branches again now.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:retry", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), How),
    request_body = Option<wire::RetryNow>,
    responses((status = 200, description = "They are being tried.", body = wire::Transaction))
))]
async fn retry(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let wire::RetryNow { branch, reason } = body::json_or_empty(body).await?;
    let fresh_key = to.fresh_key;
    if fresh_key && branch.is_none() {
        let detail = "`fresh_key` goes with one `branch`";
        return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure("Name the branch."));
    }
    let reason = checks::reason(reason)?;
    to.give((Command::Retry { branch, fresh_key }, reason), as_known).await
}

/// Gives a branch other calls, and tries it again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:edit", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), How),
    request_body = wire::Edit,
    responses((status = 200, description = "It is being tried.", body = wire::Transaction))
))]
async fn edit(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let edit: wire::Edit = body::json(body).await?;
    let present = to.api.node.present(to.gid).await?;
    let command = to.api.rules.edit(&present, edit, now_ms())?;
    to.give(command, as_known).await
}

/// Declares how a branch ended, as an operator saw it at the participant.
///
/// `committed`: a step is done, or a delivery has arrived. `aborted`: a step is not done or is
/// undone, or a delivery will not be made.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:resolve", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), How),
    request_body = wire::Resolve,
    responses((status = 200, description = "It is recorded.", body = wire::Transaction))
))]
async fn resolve(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let command = checks::resolve(body::json(body).await?, to.anyway)?;
    to.give(command, as_known).await
}

/// Repeats the work of committed branches that their databases have lost.
///
/// Nothing is done twice: if the work of a branch is there after all, its mark shows it.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:rerun", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), How),
    request_body = wire::Rerun,
    responses((status = 200, description = "They are being run.", body = wire::Transaction))
))]
async fn rerun(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let wire::Rerun { branch, reason } = body::json(body).await?;
    let reason = checks::needed_reason(reason)?;
    to.give((Command::Rerun { branch }, reason), as_known).await
}

fn as_known(transaction: wire::Transaction) -> Response {
    Json(transaction).into_response()
}

/// The answer for a transaction that was to commit. The status says what is known.
pub fn outcome(transaction: wire::Transaction) -> Response {
    match transaction.outcome {
        Outcome::Committed => Json(transaction).into_response(),
        Outcome::Aborted => Problem::aborted(transaction).into_response(),
        Outcome::Unknown => {
            let place = format!("/v1/transactions/{}", transaction.gid);
            let mut response = (StatusCode::ACCEPTED, Json(transaction)).into_response();
            if let Ok(place) = HeaderValue::from_str(&place) {
                response.headers_mut().insert(header::LOCATION, place);
            }
            response
        }
    }
}

async fn because(request: Request) -> Result<String, Problem> {
    let because: wire::Because = body::json_or_empty(request).await?;
    checks::reason(because.reason)
}

/// Checks a gid from a path. If it is not a valid gid, there is no such transaction.
fn checked_gid(gid: &str) -> Result<&str, Problem> {
    check_name(gid).map_err(|problem| {
        Problem::new(&codes::NO_SUCH_TRANSACTION, format!("no gid is {gid:?}: {problem}"))
    })?;
    note_gid(gid);
    Ok(gid)
}

fn check_limit(rules: &Rules, limit: Option<u32>) -> Result<(), Problem> {
    let max = rules.limits.list_limit_max;
    match limit {
        Some(limit) if !(1..=max).contains(&limit) => {
            let detail = format!("`limit` is {limit}; the range is 1 to {max}");
            Err(Problem::new(&codes::BAD_QUERY, detail))
        }
        _ => Ok(()),
    }
}

/// From here on, every log line of this request contains the gid.
fn note_gid(gid: &str) {
    tracing::Span::current().record("gid", gid);
}
