//! Sagas: stores, shows and runs definitions.

mod store;

use std::sync::Arc;

use axum::{
    Extension,
    extract::{Request, State},
    http::Method,
    response::Response,
};
use handfast_client::wire;
use handfast_runtime::now_ms;
use serde::Deserialize;

pub use self::store::{BYTES_MAX, Kept, NotDone, NotKept, Sagas};
use crate::{
    features::Api,
    http::{
        Problem,
        asked::{Asked, Nothing},
        auth::Role::{Operate, Read, Write},
        body::{self, Json},
        codes,
        door::{Access, Place, Routes},
        path_param::PathParam,
    },
    transactions::{self, checks::Trace},
};

/// The routes, and the roles that they need.
pub(crate) fn routes() -> Routes<Api> {
    Routes::default()
        .on(Method::GET, "/v1/sagas", Read, list)
        .on(Method::GET, "/v1/sagas/{name}", Read, show)
        .on(Method::PUT, "/v1/sagas/{name}", Operate, apply)
        .on(Method::POST, "/v1/sagas/{name}", Access::Verb(&[("run", Write)]), tell)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(apply, list, show, run))]
pub(crate) struct Document;

/// The maximum number of findings in a problem.
const FINDINGS_MAX: usize = 8;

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
/// If the same definition is sent again, nothing changes. Other content needs another version.
#[cfg_attr(feature = "openapi", utoipa::path(
    put, path = "/v1/sagas/{name}", tag = "sagas",
    params(("name" = String, Path, description = "The saga's name, as in the definition.")),
    request_body = wire::SagaDefinition,
    responses(
        (status = 200, description = "It is kept.", body = wire::Saga),
        (status = 409, description = "The version is there with another content.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 422, description = "It could not run; nothing is kept.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn apply(
    State(api): State<Api>,
    PathParam(name): PathParam,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Json<wire::Saga>, Problem> {
    let definition: wire::SagaDefinition = body::json(request).await?;
    if definition.name != name {
        let detail = format!("the path says {name:?}, the definition {:?}", definition.name);
        return Err(Problem::new(&codes::BAD_SAGA, detail));
    }
    let shared = Arc::clone(&api);
    let kept = api.sagas.aside(move || keep(&shared, definition)).await;
    let kept = kept.map_err(|why| not_done(why, "whether it is kept is not known"))??;
    Ok(Json(kept.saga.clone()))
}

/// Checks a definition and stores it. Blocks.
fn keep(api: &Api, definition: wire::SagaDefinition) -> Result<Arc<Kept>, Problem> {
    // A version that was accepted earlier, under other limits, can be sent again like any other.
    let there = api.sagas.get(&definition.name, Some(definition.version));
    if let Some(there) = there.filter(|there| there.saga.definition == definition) {
        return Ok(there);
    }
    // This comes first, because the checks take longer for a longer definition.
    let bytes = serde_json::to_vec(&definition).expect("text keys only").len();
    if bytes > BYTES_MAX {
        let why = format!("it has {bytes} bytes; the limit is {BYTES_MAX}");
        return Err(Problem::new(&codes::SAGAS_FULL, why));
    }
    // These are all errors, or all warnings.
    let findings = handfast_saga::lint(&definition);
    if findings.iter().any(|finding| finding.level == wire::FindingLevel::Error) {
        return Err(found(&codes::BAD_SAGA, &findings));
    }
    api.rules.check_saga(&definition)?;
    let saga = wire::Saga { definition, findings, applied_at_ms: now_ms() };
    api.sagas.keep(saga).map_err(|why| match why {
        NotKept::VersionTaken => Problem::new(&codes::SAGA_VERSION_TAKEN, why.to_string()),
        NotKept::TooMuch(why) => Problem::new(&codes::SAGAS_FULL, why),
        NotKept::Io(error) => {
            tracing::error!(%error, "a saga was not written");
            Problem::new(&codes::NOT_WRITTEN, format!("{}", error.kind()))
        }
    })
}

fn not_done(why: NotDone, detail: &str) -> Problem {
    match why {
        NotDone::Busy => {
            let detail = "checks of other sagas and inputs take long; nothing of this has begun";
            Problem::new(&codes::BUSY, detail)
        }
        NotDone::Panicked => Problem::new(&codes::BUG_HERE, detail),
    }
}

/// Lists the sagas, sorted by name.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/sagas", operation_id = "list_sagas", tag = "sagas",
    responses((status = 200, description = "All of them.", body = Vec<wire::SagaLine>))
))]
async fn list(State(api): State<Api>) -> Json<Vec<wire::SagaLine>> {
    Json(api.sagas.list())
}

/// Shows a version of a saga.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/sagas/{name}", operation_id = "show_saga", tag = "sagas",
    params(("name" = String, Path, description = "The saga's name."), Which),
    responses((status = 200, description = "As it was applied.", body = wire::Saga))
))]
async fn show(
    State(api): State<Api>,
    PathParam(name): PathParam,
    Asked(Which { version }): Asked<Which>,
) -> Result<Json<wire::Saga>, Problem> {
    Ok(Json(saga(&api, &name, version)?.saga.clone()))
}

/// Passes `POST /v1/sagas/{name}:run` to the handler of the verb.
async fn tell(
    State(api): State<Api>,
    Extension(place): Extension<Place>,
    PathParam(name_and_verb): PathParam,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Response, Problem> {
    match name_and_verb.rsplit_once(':') {
        Some((name, "run")) => run(&api, &place, name, request).await,
        _ => Err(Problem::new(&codes::NO_SUCH_ROUTE, "a saga is told `:run`")),
    }
}

/// Runs a saga. The answer is the transaction, as for `POST /v1/transactions`.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/sagas/{name}:run", tag = "sagas",
    params(("name" = String, Path, description = "The saga's name.")),
    request_body = Option<wire::RunSaga>,
    responses(
        (status = 200, description = "Committed.", body = wire::Transaction),
        (status = 202, description = "Not known yet: ask at `Location`.", body = wire::Transaction),
        (status = 409, description = "Aborted; what was done is undone.",
            body = wire::Problem, content_type = "application/problem+json"),
        (status = 422, description = "The input does not fit; nothing of it happened.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn run(api: &Api, place: &Place, name: &str, request: Request) -> Result<Response, Problem> {
    let trace = Trace::of(request.headers());
    let wire::RunSaga { gid, input, version, wait, ack } = body::json_or_empty(request).await?;
    let saga = saga(api, name, version)?;
    let quickly = saga.begins_quickly(input.as_ref());
    let begin = {
        let saga = Arc::clone(&saga);
        move || saga.begin(gid, input)
    };
    let wanted = match quickly {
        true => begin(),
        false => {
            let begun = api.sagas.aside(begin).await;
            begun
                .map_err(|why| not_done(why, "the input could not be checked; nothing has begun"))?
        }
    };
    let wanted = wanted.map_err(|findings| found(&codes::BAD_INPUT, &findings))?;
    let wire::SagaDefinition { name, version, .. } = &saga.saga.definition;
    let wanted = wire::BeginTransaction { wait, ack, ..wanted };
    transactions::run(api, place, wanted, &trace, Some(format!("{name}@{version}"))).await
}

fn saga(api: &Api, name: &str, version: Option<u32>) -> Result<Arc<Kept>, Problem> {
    api.sagas.get(name, version).ok_or_else(|| {
        let version = version.map(|version| format!(" in version {version}"));
        let detail = format!("no saga is called {name:?}{}", version.unwrap_or_default());
        Problem::new(&codes::NO_SUCH_SAGA, detail)
    })
}

/// A problem that contains one sentence for each finding.
fn found(code: &codes::Code, findings: &[wire::SagaFinding]) -> Problem {
    let each = findings.iter().take(FINDINGS_MAX).map(|finding| {
        let wire::SagaFinding { code, branch, message, .. } = finding;
        match branch {
            Some(branch) => format!("`{branch}`: {message} ({code})"),
            None => format!("{message} ({code})"),
        }
    });
    let problem = Problem::new(code, each.collect::<Vec<_>>().join("; "));
    match findings.first().and_then(|finding| finding.branch.as_ref()) {
        Some(branch) => problem.branch(branch),
        None => problem,
    }
}
