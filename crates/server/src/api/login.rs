//! Logging in, for the console. Every node answers by itself, also without a store.

use std::sync::Arc;

use axum::{
    Extension,
    extract::Request,
    http::{HeaderMap, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use handfast_client::wire;

use crate::http::{
    Problem,
    asked::NoQuery,
    auth::{Auth, Caller, Role, cookie},
    body::{self, Bound, Json},
    codes,
    door::{Access, Routes},
};

const PATH: &str = "/v1/login";
/// Anybody can send this much, outside of the memory budget.
const BODY_BYTES_MAX: usize = 8 << 10;

/// The routes, and the roles that they need.
pub(crate) fn routes<S: Clone + Send + Sync + 'static>() -> Routes<S> {
    Routes::default()
        .scoped(Method::GET, PATH, Role::Read, identity)
        .on(Method::POST, PATH, Access::Everybody, log_in)
        .on(Method::DELETE, PATH, Access::Everybody, log_out)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(identity, log_in, log_out))]
pub(crate) struct Document;

/// The name, role and scope of the caller.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/login", tag = "node",
    responses((status = 200, description = "The caller.", body = wire::Identity))
))]
async fn identity(
    Extension(auth): Extension<Arc<Auth>>,
    Extension(Caller(name)): Extension<Caller>,
    Extension(role): Extension<Role>,
) -> Response {
    answer(&auth, auth.has_tokens().then_some(name), role)
}

/// Logs a browser in for 12 hours.
///
/// The answer sets a cookie, which stands for the token in requests that have the header
/// `Handfast-Console: 1`. A node without tokens sets none.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/login", tag = "node", request_body = wire::Login,
    responses((status = 200, description = "Who is logged in.", body = wire::Identity))
))]
async fn log_in(
    Extension(auth): Extension<Arc<Auth>>,
    _: NoQuery,
    headers: HeaderMap,
    mut request: Request,
) -> Result<Response, Problem> {
    auth.check_origin(&headers)?;
    request.extensions_mut().insert(Bound(BODY_BYTES_MAX));
    let text = body::declared_json(request).await?;
    // The usual error quotes what it could not read, which may be the token.
    let wire::Login { token: secret } = serde_json::from_slice(&text).map_err(|_| {
        Problem::new(&codes::MALFORMED_JSON, "the body must have one field, the string `token`")
            .cure(r#"Send {"token": "…"}."#)
    })?;
    if !auth.has_tokens() {
        return Ok(answer(&auth, None, Role::Operate));
    }
    let refused = |detail: &str, cure| Problem::new(&codes::UNAUTHORIZED, detail).cure(cure);
    if secret.len() > cookie::TOKEN_BYTES_MAX {
        let detail = format!("`token` is longer than {} bytes", cookie::TOKEN_BYTES_MAX);
        return Err(refused(&detail, "Use a shorter token: this one does not fit in a cookie."));
    }
    let token = auth.token_of(secret.as_bytes()).ok_or_else(|| {
        refused("the node does not know this token", "Use one of the tokens in `auth.tokens`.")
    })?;
    let cookie = [(header::SET_COOKIE, cookie::set(&auth, &headers, token, secret.as_bytes()))];
    Ok((cookie, answer(&auth, Some(token.name.clone()), token.role)).into_response())
}

/// Logs a browser out: tells it to forget its cookie.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/login", tag = "node",
    responses(
        (status = 204, description = "The cookie is removed."),
        (status = "default", description = "Refused: nothing happened.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn log_out(
    Extension(auth): Extension<Arc<Auth>>,
    _: NoQuery,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    auth.check_origin(&headers)?;
    let cookie = [(header::SET_COOKIE, cookie::clear(&auth, &headers))];
    Ok((StatusCode::NO_CONTENT, cookie).into_response())
}

fn answer(auth: &Auth, name: Option<String>, role: Role) -> Response {
    let mut identity = wire::Identity::default();
    identity.tokens = name.is_some();
    identity.scope = name.as_ref().and_then(|name| auth.scope_of(name).lists().cloned());
    identity.name = name;
    identity.role = role.name().into();
    ([(header::CACHE_CONTROL, "no-store")], Json(identity)).into_response()
}
