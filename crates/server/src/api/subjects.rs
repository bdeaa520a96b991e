//! The routes of subjects.

use axum::{
    Extension,
    extract::{Request, State},
    http::Method,
};
use handfast_client::wire;

use crate::{
    api::Api,
    http::{
        Problem,
        auth::{
            Caller,
            Role::{Operate, Read},
            Scope,
        },
        body::{self, Json},
        codes,
        door::{Access, Routes},
        path_param::PathParam,
        query_params::NoQuery,
    },
};

pub(crate) fn routes() -> Routes<Api> {
    const SUBJECT: &str = "/v1/subjects/{*name}";
    let to_subject = Access::Verb(&[("forget", Operate)]);
    Routes::default().scoped(Method::GET, SUBJECT, Read, show).scoped(
        Method::POST,
        SUBJECT,
        to_subject,
        forget,
    )
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(show, forget))]
pub(crate) struct Document;

/// Shows whether a subject has a key, and when it was forgotten.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/subjects/{name}", operation_id = "show_subject", tag = "subjects",
    params(("name" = String, Path, description = "The subject's name, percent-encoded.")),
    responses((status = 200, description = "The subject.", body = wire::Subject))
))]
async fn show(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    PathParam(name): PathParam,
    _: NoQuery,
) -> Result<Json<wire::Subject>, Problem> {
    node.events().within(&scope).show_subject(name).await.map(Json)
}

/// Destroys the key of a subject: its personal data in all events reads as `null` from now on.
///
/// An event `SubjectForgotten` is appended to the stream `handfast-forgotten`, for read models. If
/// there is no answer, send the same again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/subjects/{name}:forget", operation_id = "forget_subject", tag = "subjects",
    params(("name" = String, Path, description = "The subject's name, percent-encoded.")),
    request_body = wire::ForgetSubject,
    responses((status = 200, description = "The subject is forgotten.", body = wire::Subject))
))]
async fn forget(
    State(node): State<Api>,
    Extension(scope): Extension<Scope>,
    Extension(Caller(by)): Extension<Caller>,
    PathParam(name_and_verb): PathParam,
    _: NoQuery,
    request: Request,
) -> Result<Json<wire::Subject>, Problem> {
    let Some(name) = name_and_verb.strip_suffix(":forget").map(str::to_owned) else {
        return Err(Problem::new(&codes::NO_SUCH_ROUTE, "a subject accepts `:forget`"));
    };
    node.events()
        .within(&scope)
        .forget_subject(name, body::json(request).await?, &by)
        .await
        .map(Json)
}
