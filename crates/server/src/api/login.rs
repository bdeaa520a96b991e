//! Logging in, for the console. Every node answers by itself, and only a logout needs the storage.

use std::sync::Arc;

use axum::{
    Extension,
    extract::Request,
    http::{HeaderMap, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use handfast_client::wire;
use handfast_node::Node;
use handfast_storage::Collection;

use crate::http::{
    Problem,
    auth::{Auth, Rights, Role, cookie, jwt},
    body::{self, Bound, Json},
    codes,
    door::{Access, Routes},
    query_params::NoQuery,
};

const PATH: &str = "/v1/login";
/// Anybody can send this much, outside of the memory budget, as in headers.
pub(super) const BODY_BYTES_MAX: usize = jwt::BYTES_MAX + (8 << 10);

/// The routes, and the roles that they need.
pub(crate) fn routes<S: Clone + Send + Sync + 'static>() -> Routes<S> {
    Routes::default()
        .scoped(Method::GET, PATH, Role::Read, identity)
        .on(Method::POST, PATH, Access::Everybody, log_in)
        .on(Method::DELETE, PATH, Access::Everybody, log_out)
}

/// The route that replaces one of [`routes`] at a node for development.
pub(super) fn routes_in_development<S: Clone + Send + Sync + 'static>() -> Routes<S> {
    Routes::default().scoped(Method::GET, PATH, Role::Read, identity_in_development)
}

/// Lets `auth` record logouts at a node that has its storage for itself.
pub(super) fn keep_ended_logins(auth: &Auth, node: &Node) {
    auth.ended_logins().keep_in(node.storage().documents(Collection::State));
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
    Extension(rights): Extension<Rights>,
) -> Response {
    answer(&auth, rights)
}

async fn identity_in_development(
    Extension(auth): Extension<Arc<Auth>>,
    Extension(rights): Extension<Rights>,
) -> Response {
    let mut identity = identity_of(&auth, rights);
    identity.dev = true;
    uncached(identity)
}

/// Logs a browser in for 12 hours, or until its JWT expires.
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
    let rights = auth.verify(secret.as_bytes()).await?;
    let Some(token) = auth.token_of(secret.as_bytes()) else {
        return signed_on(&auth, &headers, rights, Some(&secret));
    };
    rights.check(Role::Read)?;
    if secret.len() > cookie::TOKEN_BYTES_MAX {
        let limit = cookie::TOKEN_BYTES_MAX;
        let detail = format!("`token` is longer than {limit} bytes, and does not fit a cookie");
        return Err(Problem::new(&codes::UNAUTHORIZED, detail).cure("Use a shorter token."));
    }
    let cookie = cookie::set(&auth, &headers, token, secret.as_bytes());
    Ok(([(header::SET_COOKIE, cookie)], answer(&auth, rights)).into_response())
}

/// Logs in the browser that has sent `headers`, with rights from an issuer. `jwt` gives the same
/// rights by itself. A node without tokens sets no cookie.
pub(super) fn signed_on(
    auth: &Auth,
    headers: &HeaderMap,
    rights: Rights,
    jwt: Option<&str>,
) -> Result<Response, Problem> {
    rights.check(Role::Read)?;
    let cookie = auth.signed_on_cookie(&rights, jwt).zip(rights.expires).map(|(value, expires)| {
        [(header::SET_COOKIE, cookie::set_signed_on(auth, headers, &value, expires))]
    });
    Ok((cookie, answer(auth, rights)).into_response())
}

/// Logs a browser out: ends the login of its cookie at all nodes.
///
/// The response removes the cookie, even if the logout could not be recorded.
#[cfg_attr(feature = "openapi", utoipa::path(
    delete, path = "/v1/login", tag = "node",
    responses(
        (status = 204, description = "The login has ended, or there was no valid cookie."),
        (status = "default", description = "A copy of the cookie may still work.",
            body = wire::Problem, content_type = "application/problem+json"),
    )
))]
async fn log_out(
    Extension(auth): Extension<Arc<Auth>>,
    _: NoQuery,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    auth.check_origin(&headers)?;
    let ended = auth.log_out(&headers).await.map(|()| StatusCode::NO_CONTENT);
    let cookie = [(header::SET_COOKIE, cookie::clear(&auth, &headers))];
    Ok((cookie, ended).into_response())
}

fn answer(auth: &Auth, rights: Rights) -> Response {
    uncached(identity_of(auth, rights))
}

fn identity_of(auth: &Auth, rights: Rights) -> wire::Identity {
    let mut identity = wire::Identity::default();
    identity.tokens = auth.has_tokens();
    identity.name = auth.has_tokens().then_some(rights.caller.0);
    identity.role = rights.role.name().into();
    identity.scope = rights.scope.lists().cloned();
    identity.without_payloads = !rights.sees_payloads;
    identity.expires_at_ms = rights.expires.map(|seconds| seconds.saturating_mul(1000));
    identity
}

fn uncached(identity: impl serde::Serialize) -> Response {
    ([(header::CACHE_CONTROL, "no-store")], Json(identity)).into_response()
}
