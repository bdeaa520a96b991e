//! Sagas: stores, shows and runs definitions.

use std::sync::Arc;

use axum::{
    Extension,
    extract::{FromRef, Request, State},
    http::{HeaderMap, Method},
    response::{IntoResponse as _, Response},
};
use handfast_client::wire;
use handfast_node::{
    coordinator::checks::Trace,
    sagas::{Definitions, Start},
};
use handfast_saga::edition::KeySource;
use serde::Deserialize;

use crate::{
    api::{
        Api, Part,
        credentials::{HasHeaders as _, refuse_ambiguous_values, restore_in_saga},
        transactions::begun,
    },
    http::{
        Problem,
        auth::{
            Auth, Caller,
            Role::{self, Operate, Read, Write},
            Scope,
        },
        body::{self, Json},
        codes,
        door::{Access, PRIVATE, RequestPermit, Routes, may_quote_error},
        path_param::PathParam,
        query_params::{NoQuery, QueryParams},
    },
};

/// With this header, an SDK says that it marks the responses of the saga's functions.
const MARKED_ROUTE: &str = "handfast-marked-route";

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    of_run()
        .on(Method::DELETE, "/v1/sagas/{name}", Operate, delete)
        .scoped(Method::GET, "/v1/sagas", Read, list)
        .scoped(Method::GET, "/v1/sagas/{name}", Read, show)
        .scoped(Method::GET, "/v1/sagas/{name}/runs", Read, runs)
        .scoped(Method::PUT, "/v1/sagas/{name}", Operate, apply)
}

/// The one that begins a transaction.
pub(super) fn of_run<S: Clone + Send + Sync + 'static>() -> Routes<S>
where
    Part: FromRef<S>,
{
    let run = Access::Verb(&[("run", Write), ("compare", Read)]);
    Routes::default().scoped(Method::POST, "/v1/sagas/{name}", run, route_by_verb)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(apply, delete, list, show, runs, run, compare))]
pub(crate) struct Document;

/// Selects a version.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct Which {
    /// The version; the last one if absent.
    version: Option<u32>,
}

/// Stores a version of a saga.
///
/// Sending the same definition again only ends its withdrawal. Other content needs another version,
/// except with `serve --dev`, where the response then has the finding `replaced`.
#[cfg_attr(feature = "openapi", utoipa::path(
    put, path = "/v1/sagas/{name}", tag = "sagas",
    params(
        ("name" = String, Path, description = "The saga's name, as in the definition."),
        ("Handfast-Marked-Route" = Option<String>, Header, description = "The prefix of a saga in \
            code. In all runs of a new version, only marked responses are results there."),
        ("Handfast-Keys" = Option<String>, Header, description = "`node` if the functions take \
            their keys from their calls. A stored version may then lack the `edition`."),
    ),
    request_body = wire::SagaDefinition,
    responses(
        (status = 200, description = "The saga is stored.", body = wire::Saga),
        (status = 409, description = "This version exists with different content.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 422, description = "The saga has errors, and is not stored.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn apply(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::Saga>, Problem> {
    let sagas = api.sagas().within(&scope).with_marked_route(marked_route(request.headers()));
    let sagas = sagas.with_key_source(key_source(request.headers()));
    let mut definition: wire::SagaDefinition = body::json(request).await?;
    if definition.has_hidden_values() {
        restore_hidden_values(&sagas, &name, &mut definition).await?;
    }
    Ok(Json(sagas.apply(&name, definition).await?.without_credentials()))
}

/// A stored version keeps its own values, and a new one gets those on which all versions agree.
async fn restore_hidden_values(
    sagas: &Definitions,
    name: &str,
    definition: &mut wire::SagaDefinition,
) -> Result<(), Problem> {
    if let Ok(same_version) = sagas.show(name, Some(definition.version)).await {
        return restore_in_saga(definition, Ok(same_version));
    }
    let mut sent = definition.clone();
    restore_in_saga(definition, sagas.show(name, None).await)?;
    for version in sagas.stored_versions(name) {
        refuse_ambiguous_values(&mut sent, definition, sagas.show(name, Some(version)).await)?;
    }
    Ok(())
}

fn key_source(headers: &HeaderMap) -> KeySource {
    match headers.get(wire::header::KEYS) {
        Some(source) if source == "node" => KeySource::Node,
        _ => KeySource::Program,
    }
}

fn marked_route(headers: &HeaderMap) -> Option<String> {
    headers.get(MARKED_ROUTE).map(|prefix| String::from_utf8_lossy(prefix.as_bytes()).into_owned())
}

/// The transaction whose step sends a start: through an SDK, or as a call of the node to itself.
fn parent(headers: &HeaderMap) -> Option<String> {
    use handfast_core::id::check_name;

    let text = |name| Some(String::from_utf8_lossy(headers.get(name)?.as_bytes()).into_owned());
    let of_call = || text("handfast-transaction").filter(|gid| check_name(gid).is_ok());
    text(wire::header::PARENT).or_else(of_call)
}

/// Selects a dry run.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct Deletion {
    /// Only check, and show what would be deleted.
    #[serde(default)]
    dry_run: bool,
}

/// Deletes all versions of a saga, or withdraws one.
///
/// Its runs go on and stay readable. If the name is applied again, it needs a higher version.
/// A withdrawn version is not listed, and runs only if a request has its number.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/sagas/{name}", operation_id = "delete_saga", tag = "sagas",
    params(
        ("name" = String, Path, description = "The saga's name; `order@2` withdraws version 2."),
        Deletion,
    ),
    responses(
        (status = 200, description = "The deleted or withdrawn versions.", body = wire::SagaLine),
        (status = 409, description = "A subscription or a flow names the saga; or the version \
            cannot be withdrawn.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn delete(
    State(api): State<Api>,
    Extension(Caller(by)): Extension<Caller>,
    PathParam(name): PathParam,
    QueryParams(Deletion { dry_run }): QueryParams<Deletion>,
) -> Result<Json<wire::SagaLine>, Problem> {
    let one_version = name.split_once('@').and_then(|(saga, it)| Some((saga, it.parse().ok()?)));
    Ok(Json(match (one_version, dry_run) {
        (Some((saga, version)), true) => api.sagas().dry_withdraw(saga, version).await?,
        (Some((saga, version)), false) => api.sagas().withdraw(saga, version, &by).await?,
        (None, true) => api.sagas().dry_delete(&name).await?,
        (None, false) => api.sagas().delete(&name, &by).await?,
    }))
}

/// Lists the sagas, sorted by name.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/sagas", operation_id = "list_sagas", tag = "sagas",
    responses((status = 200, description = "All sagas.", body = Vec<wire::SagaLine>))
))]
async fn list(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
) -> Result<Json<Vec<wire::SagaLine>>, Problem> {
    Ok(Json(api.sagas().within(&scope).list().await?))
}

/// Shows a version of a saga. Credentials in its headers are `(hidden)`.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/sagas/{name}", operation_id = "show_saga", tag = "sagas",
    params(("name" = String, Path, description = "The saga's name."), Which),
    responses((status = 200, description = "The stored saga.", body = wire::Saga))
))]
async fn show(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
    QueryParams(Which { version }): QueryParams<Which>,
) -> Result<Json<wire::Saga>, Problem> {
    Ok(Json(api.sagas().within(&scope).show(&name, version).await?.without_credentials()))
}

/// Counts the runs of a saga: the open ones at each branch, and where the last ones failed.
///
/// All callers share one count, which is made at most once a second.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/sagas/{name}/runs", operation_id = "count_saga_runs", tag = "sagas",
    params(("name" = String, Path, description = "The saga's name.")),
    responses((status = 200, description = "The counts of each version.", body = wire::SagaRuns))
))]
async fn runs(
    State(api): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(role): Extension<Role>,
    Extension(auth): Extension<Arc<Auth>>,
    PathParam(name): PathParam,
    _: NoQuery,
) -> Result<Json<wire::SagaRuns>, Problem> {
    let sagas = api.sagas().within(&scope);
    let mut runs = sagas.runs(&name).await?;
    // The door cannot hide these, because only the definition has the resources of the branches.
    for counted in runs.versions.iter_mut().filter(|it| role == Read && !it.failures.is_empty()) {
        let saga = sagas.show(&name, Some(counted.version)).await?;
        let branches =
            saga.definition.branches.iter().filter(|it| auth.has_private_errors(&it.resource));
        let private = Vec::from_iter(branches.map(|it| &*it.name));
        for failure in &mut counted.failures {
            if may_quote_error(&failure.code, failure.branch.as_deref(), &private) {
                failure.message = PRIVATE.into();
            }
        }
    }
    Ok(Json(runs))
}

/// Passes `POST /v1/sagas/{name}:verb` to the handler of the verb.
async fn route_by_verb(
    State(api): State<Part>,
    Extension(scope): Extension<Scope>,
    Extension(role): Extension<Role>,
    Extension(place): Extension<RequestPermit>,
    PathParam(name_and_verb): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    match name_and_verb.rsplit_once(':') {
        Some((name, "run")) => run(api.sagas(), scope, &place, name, request).await,
        Some((name, "compare")) => compare(api.sagas().within(&scope), role, name, request).await,
        _ => Err(Problem::new(&codes::NO_SUCH_ROUTE, "a saga accepts `:run` or `:compare`")),
    }
}

/// Checks that a definition is the one that is stored under its version. Nothing changes.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/sagas/{name}:compare", operation_id = "compare_saga", tag = "sagas",
    params(
        ("name" = String, Path, description = "The saga's name."),
        ("Handfast-Keys" = Option<String>, Header, description = "`node` if the functions take \
            their keys from their calls. A stored version may then lack the `edition`."),
    ),
    request_body = wire::SagaDefinition,
    responses(
        (status = 200, description = "It is the same.", body = wire::Saga),
        (status = 409, description = "It differs; `detail` says where.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn compare(
    sagas: Definitions,
    role: Role,
    name: &str,
    request: Request,
) -> Result<Response, Problem> {
    let sagas = sagas.with_key_source(key_source(request.headers()));
    let mut definition: wire::SagaDefinition = body::json(request).await?;
    if role >= Role::Operate && definition.has_hidden_values() {
        // A value that stays hidden is a difference, which the comparison reports.
        let stored = sagas.show(name, Some(definition.version)).await?;
        let _ = restore_in_saga(&mut definition, Ok(stored));
    }
    let stored = match role < Role::Operate {
        // Neither the status nor the place of a difference may confirm a guess of a credential.
        true => sagas.compare_as_shown(name, &definition, |it| it.without_credentials()).await?,
        false => sagas.compare_as_shown(name, &definition, std::convert::identity).await?,
    };
    Ok(Json(stored.without_credentials()).into_response())
}

/// Runs a saga. The answer is the transaction, as for `POST /v1/transactions`.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/sagas/{name}:run", tag = "sagas",
    params(
        ("name" = String, Path, description = "The saga's name."),
        ("Handfast-Marked-Route" = Option<String>, Header, description = "The prefix of a saga in \
            code. In this run, only marked responses are results there."),
        ("Handfast-Parent" = Option<String>, Header, nullable = false, description = "The gid of \
            the transaction whose step sends this request. A bulk restart leaves the run to that \
            parent. If it is absent, `Handfast-Transaction` counts, which every call has."),
    ),
    request_body = Option<wire::RunSaga>,
    responses(
        (status = 200, description = "Committed.", body = wire::Transaction),
        (status = 202, description = "Not known yet: ask at `Location`.",
            body = wire::Transaction),
        (status = 409, description = "Aborted: finished steps are compensated.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 422, description = "The input is invalid. Nothing was run.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn run(
    sagas: &Definitions,
    scope: Scope,
    permit: &RequestPermit,
    name: &str,
    request: Request,
) -> Result<Response, Problem> {
    let trace = Trace::of(request.headers());
    let marked_route = marked_route(request.headers());
    let parent = parent(request.headers());
    let body = body::declared_json_or_empty(request).await?;
    let mut wanted = wire::RunSaga::default();
    if !body.is_empty() {
        wanted = body::parse(&body)?;
        wanted.written = body::written(&body)?;
    }
    let gid = wanted.gid.clone();
    let mut start = Start::new(name, wanted);
    start.trace = trace;
    start.scope = scope;
    start.marked_route = marked_route;
    start.parent = parent;
    Ok(begun(sagas.start(start, permit).await, gid))
}
