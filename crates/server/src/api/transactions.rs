//! Transactions: runs and shows them, and gives them commands.

mod bulk;
mod joins;
mod list;
mod repairs;
mod restart;
mod waits;

use axum::{
    Extension,
    extract::{FromRef, Request, State},
    http::Method,
    response::{IntoResponse, Response},
};
use handfast_client::wire::{self, Outcome};
use handfast_core::id::check_name;
use handfast_node::coordinator::{AddedSession, OperatorCommand, ScopedApi, checks::Trace};
use serde::{Deserialize, Serialize};

use crate::{
    api::{
        Api, Part,
        credentials::{refuse_hidden_in, refuse_hidden_values},
    },
    http::outcome::{confirmed, outcome_response},
    http::{
        Problem,
        auth::{
            Caller,
            Role::{self, Operate, Read, Write},
            Scope,
        },
        body::{self, Json},
        codes,
        door::{Access, Gid, RequestPermit, Routes},
        path_param::PathParam,
        query_params::{How, NoQuery, QueryParams},
    },
};

/// What one transaction can be told, and the roles that this needs.
const VERBS: &[(&str, Role)] = &[
    ("commit", Write),
    ("abort", Write),
    ("open", Write),
    ("signal", Write),
    ("reply", Write),
    ("cancel", Write),
    ("retry", Operate),
    ("edit", Operate),
    ("resolve", Operate),
    ("rerun", Operate),
    ("reschedule", Operate),
    ("extend", Operate),
    ("restart", Operate),
];

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    const POST: Method = Method::POST;
    of_one()
        .scoped(Method::GET, "/v1/transactions", Read, list::list)
        .scoped(POST, "/v1/transactions:commit", Operate, bulk::commit)
        .scoped(POST, "/v1/transactions:abort", Operate, bulk::abort)
        .scoped(POST, "/v1/transactions:retry", Operate, bulk::retry)
        .scoped(POST, "/v1/transactions:edit", Operate, bulk::edit)
        .scoped(POST, "/v1/transactions:resolve", Operate, bulk::resolve)
        .scoped(POST, "/v1/transactions:rerun", Operate, bulk::rerun)
        .scoped(POST, "/v1/transactions:extend", Operate, bulk::extend)
        .scoped(POST, "/v1/transactions:erase", Operate, bulk::erase)
        .scoped(POST, "/v1/transactions:restart", Operate, restart::restart_many)
}

/// Those that are about one transaction.
pub(super) fn of_one<S: Clone + Send + Sync + 'static>() -> Routes<S>
where
    Part: FromRef<S>,
{
    Routes::default()
        .scoped(Method::POST, "/v1/transactions", Write, begin)
        .scoped(Method::GET, "/v1/transactions/{gid}", Read, show)
        .scoped(Method::POST, "/v1/transactions/{gid}/branches", Write, add)
        .scoped(Method::POST, "/v1/transactions/{gid}", Access::Verb(VERBS), tell)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(
    paths(
        begin,
        list::list,
        show,
        commit,
        abort,
        open,
        repairs::retry,
        repairs::edit,
        repairs::resolve,
        repairs::rerun,
        add,
        waits::signal,
        waits::reply,
        waits::cancel,
        waits::reschedule,
        waits::extend,
        bulk::commit,
        bulk::abort,
        bulk::retry,
        bulk::edit,
        bulk::resolve,
        bulk::rerun,
        bulk::extend,
        bulk::erase,
        restart::restart,
        restart::restart_many,
    ),
    // Schemas that no operation names as its only answer.
    components(schemas(wire::BulkDone, wire::DryRun, wire::Because))
)]
pub(crate) struct Document;

/// Runs a transaction: all of it happens, or none of it does.
///
/// The request waits for the outcome, unless `wait` is `none`. The same gid with the same content
/// is the same transaction: if it is sent again, it gets the same answer. A transaction that waits
/// only for signals, or for times more than 5 s away, is answered with 202 at once.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions", tag = "transactions",
    params(("Handfast-Lease" = Option<String>, Header, nullable = false, description = "`accept`: \
        if session leases are on for the token, refuse an `open` transaction with `take_lease`.")),
    request_body = wire::BeginTransaction,
    responses(
        (status = 200, description = "Committed.", body = wire::Transaction),
        (status = 202, description = "Not known yet, or held: ask at `Location`.",
            body = wire::Transaction,
            headers(("Location" = String, description = "Where to ask."))),
        (status = 409, description = "Aborted: its work is rolled back or compensated.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 422, description = "The request is invalid. Nothing was run.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn begin(
    State(api): State<Part>,
    Extension(scope): Extension<Scope>,
    Extension(place): Extension<RequestPermit>,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let trace = Trace::of(request.headers());
    let accepts_lease = request.headers().get("handfast-lease").is_some_and(|it| it == "accept");
    let body = body::declared_json(request).await?;
    let mut wanted: wire::BeginTransaction = body::parse(&body)?;
    wanted.written = body::written(&body)?;
    if accepts_lease && wanted.open {
        api.transactions().within(&scope).check_leases_off()?;
    }
    wanted.branches.iter().try_for_each(refuse_hidden_values)?;
    refuse_hidden_in(&[wanted.ask.as_ref().map(|ask| &ask.call)], None)?;
    let gid = wanted.gid.clone();
    let transactions = api.transactions().within(&scope);
    Ok(begun(transactions.begin(wanted, &trace, &place).await, gid))
}

/// The response to a request that begins a transaction, and gave it the name `gid`. If it is no
/// success, it names the transaction for the log.
pub(super) fn begun(began: Result<wire::Transaction, Problem>, gid: Option<String>) -> Response {
    let (mut response, gid) = match began.and_then(confirmed) {
        Ok(known) if known.outcome != Outcome::Aborted => return outcome_response(known),
        Ok(aborted) => {
            let gid = aborted.gid.clone();
            (outcome_response(aborted), Some(gid))
        }
        Err(problem) => (problem.into_response(), gid.filter(|gid| check_name(gid).is_ok())),
    };
    if let Some(gid) = gid {
        response.extensions_mut().insert(Gid(gid));
    }
    response
}

/// Shows the current state of a transaction, with its timeline.
///
/// The role `operate` also sees its input, and its calls as they are sent.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/transactions/{gid}", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid.")),
    responses((status = 200, description = "The transaction.", body = wire::Transaction))
))]
async fn show(
    State(api): State<Part>,
    Extension(scope): Extension<Scope>,
    Extension(role): Extension<Role>,
    PathParam(gid): PathParam,
) -> Result<Json<wire::Transaction>, Problem> {
    let transactions = api.transactions().within(&scope);
    let mut view = transactions.show(&gid, role >= Operate).await?;
    transactions.add_details(&mut view).await?;
    Ok(Json(view))
}

/// Adds a branch to an open transaction.
///
/// A step is done before this request is answered, and the answer has its output. If it takes
/// longer than the node lets requests wait, the answer is 202.
///
/// Every other branch is only recorded, and runs after `:commit`. This also applies to a step that
/// comes after a branch that prepares. If the same branch is sent again, it is still one branch.
///
/// For `"kind": "session"`, the answer has the statements with which the application does and
/// prepares the branch in its own database connection.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}/branches", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), joins::Headers),
    request_body = NewBranch,
    responses(
        (status = 200, description = "Done or accepted.", body = AddedBranch),
        (status = 202, description = "Not known yet: ask again.", body = wire::Transaction),
        (status = 409, description = "The transaction is aborted, or not open.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn add(
    State(api): State<Part>,
    Extension(scope): Extension<Scope>,
    PathParam(gid): PathParam,
    Extension(place): Extension<RequestPermit>,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let own = api.transactions().within(&scope);
    let joined = joins::joined(own, &gid, request.headers()).await?;
    if joined.is_none() {
        scope.check_name("gid", &gid)?;
    }
    let body = body::declared_json(request).await?;
    Ok(match (NewBranch::read(&body)?, &joined) {
        (NewBranch::Branch(branch), None) => {
            branch_added(own.add(&gid, *branch, body::written(&body)?).await?)
        }
        (NewBranch::Branch(branch), Some(joined)) => {
            let (is_added, own_part) = joined.add(*branch, body::written(&body)?).await?;
            branch_added((is_added, own_part))
        }
        (NewBranch::Session(branch), None) => {
            session_added(own.add_session(&gid, branch, &place).await?)
        }
        (NewBranch::Session(branch), Some(joined)) => {
            session_added(joined.add_session(branch, &place).await?)
        }
    })
}

fn branch_added((is_added, known): (bool, wire::Transaction)) -> Response {
    match is_added {
        true => Json(AddedBranch::Transaction(Box::new(known))).into_response(),
        false => outcome_response(known),
    }
}

fn session_added(added: AddedSession) -> Response {
    match added {
        AddedSession::Ready(session) => Json(AddedBranch::Session(session)).into_response(),
        AddedSession::NotTaken(known) => outcome_response(*known),
    }
}

/// A branch that is added to an open transaction.
#[derive(Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(untagged)]
enum NewBranch {
    Branch(Box<wire::Branch>),
    Session(wire::SessionBranch),
}

impl NewBranch {
    /// Looks at `kind` first, so that an error names the wrong field of the type that was meant.
    fn read(body: &[u8]) -> Result<Self, Problem> {
        #[derive(Deserialize)]
        struct Kind {
            kind: Option<String>,
        }
        match body::parse(body) {
            Ok(Kind { kind: Some(kind) }) if kind == "session" => {
                body::parse(body).map(Self::Session)
            }
            _ => {
                let branch: Box<wire::Branch> = body::parse(body)?;
                refuse_hidden_values(&branch).map(|()| Self::Branch(branch))
            }
        }
    }
}

/// For a session branch, its statements; for any other, the state of the transaction.
#[derive(Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(untagged)]
enum AddedBranch {
    Transaction(Box<wire::Transaction>),
    Session(wire::Session),
}

/// The transaction and the options of a command, as its address and query say.
struct ToOne<'a> {
    transactions: ScopedApi<'a>,
    by: &'a Caller,
    gid: &'a str,
    dry_run: bool,
    anyway: bool,
    fresh_key: bool,
}

/// Passes `POST /v1/transactions/{gid}:verb` to the handler of the verb. A gid can contain colons;
/// only the last one separates it from the verb.
async fn tell(
    State(api): State<Part>,
    Extension(scope): Extension<Scope>,
    Extension(by): Extension<Caller>,
    PathParam(gid_and_verb): PathParam,
    QueryParams(how): QueryParams<How>,
    request: Request,
) -> Result<Response, Problem> {
    let (gid, verb) = gid_and_verb.rsplit_once(':').unwrap_or((&gid_and_verb, ""));
    if !VERBS.iter().any(|(known, _)| *known == verb) {
        let detail = "a transaction accepts `:commit`, `:abort`, `:signal`, `:reply`, \
                      `:cancel`, `:retry`, `:edit`, `:resolve`, `:rerun`, `:reschedule`, \
                      `:extend`, `:restart` or `:open`";
        return Err(Problem::new(&codes::NO_SUCH_ROUTE, detail));
    }
    let (dry_run, anyway) = (how.is_dry(None)?, how.is_anyway(verb)?);
    let fresh_key = how.is_fresh(verb)?;
    let trace = Trace::of(request.headers());
    let transactions = api.transactions().within(&scope).with_trace(&trace);
    if let Some(joined) = joins::joined(transactions, gid, request.headers()).await? {
        return joins::tell(&joined, (verb, dry_run), &by, request).await;
    }
    scope.check_name("gid", gid)?;
    let to = ToOne { transactions, by: &by, gid, dry_run, anyway, fresh_key };
    match verb {
        "commit" => commit(to, request).await,
        "abort" => abort(to, request).await,
        "signal" | "reply" | "cancel" if dry_run => {
            Err(Problem::new(&codes::BAD_QUERY, format!("a {verb} takes no `dry_run`")))
        }
        "open" if dry_run => Err(Problem::new(&codes::BAD_QUERY, "`:open` takes no `dry_run`")),
        "open" => open(to, request).await,
        "signal" => waits::signal(to, request).await,
        "reply" => waits::reply(to, request).await,
        "cancel" => waits::cancel(to, request).await,
        "retry" => repairs::retry(to, request).await,
        "edit" => repairs::edit(to, request).await,
        "rerun" => repairs::rerun(to, request).await,
        "reschedule" => waits::reschedule(to, request).await,
        "extend" => waits::extend(to, request).await,
        "restart" => Box::pin(restart::restart(api.sagas().within(&scope), to, request)).await,
        _ => repairs::resolve(to, request).await,
    }
}

impl ToOne<'_> {
    /// Gives the command. `then` makes the answer from the state of the transaction after it.
    async fn give(
        self,
        command: OperatorCommand,
        then: fn(wire::Transaction) -> Response,
    ) -> Result<Response, Problem> {
        let Self { transactions, by, gid, dry_run, .. } = self;
        Ok(match dry_run {
            true => Json(transactions.dry_run(gid, command, &by.0).await?).into_response(),
            false => then(transactions.command(gid, command, &by.0).await?),
        })
    }
}

/// Commits a transaction that is held or open.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:commit", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), How),
    request_body = Option<wire::CommitTransaction>,
    responses(
        (status = 200, description = "Committed.", body = wire::Transaction),
        (status = 202, description = "Not known yet: ask again.", body = wire::Transaction),
        (status = 409, description = "The transaction is aborted, or not held.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn commit(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    let place = body.extensions().get::<RequestPermit>().cloned();
    let wanted: wire::CommitTransaction = body::json_or_empty(body).await?;
    if let Some(place) = place.as_ref().filter(|_| wanted.leased.is_none()) {
        to.transactions.make_room(to.gid, place).await?;
    }
    if to.dry_run {
        return Box::pin(to.give(OperatorCommand::CommitWith(wanted), outcome_response)).await;
    }
    Ok(outcome_response(to.transactions.commit(to.gid, wanted, &to.by.0).await?))
}

/// Aborts a transaction that is not decided.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:abort", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid."), How, joins::Headers),
    request_body = Option<wire::AbortTransaction>,
    responses(
        (status = 200, description = "Aborted, as asked.", body = wire::Transaction),
        (status = 202, description = "Not known yet: ask again.", body = wire::Transaction),
        (status = 409, description = "The transaction is already committed.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn abort(to: ToOne<'_>, body: Request) -> Result<Response, Problem> {
    to.give(OperatorCommand::AbortWith(body::json_or_empty(body).await?), aborted).await
}

/// Opens a transaction that has begun under a leased gid, so that it can get other branches.
///
/// It is then an open, joinable transaction like any other.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/transactions/{gid}:open", tag = "transactions",
    params(("gid" = String, Path, description = "The transaction's gid.")),
    request_body = wire::OpenLeased,
    responses(
        (status = 202, description = "It is open.", body = wire::Transaction),
        (status = 409, description = "The transaction is aborted, or its lease has ended.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn open(to: ToOne<'_>, request: Request) -> Result<Response, Problem> {
    let (trace, wanted) = (Trace::of(request.headers()), body::json(request).await?);
    Ok(begun(to.transactions.open_leased(to.gid, wanted, &trace).await, Some(to.gid.into())))
}

fn aborted(known: wire::Transaction) -> Response {
    match known.outcome {
        Outcome::Unknown => outcome_response(known),
        Outcome::Aborted | Outcome::Committed => as_known(known),
    }
}

fn as_known(transaction: wire::Transaction) -> Response {
    confirmed(transaction).map(Json).into_response()
}
