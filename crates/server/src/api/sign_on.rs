//! Signs a browser in at the OpenID Connect issuer, by the authorization code flow with PKCE.
//!
//! The page keeps the verifier, so no node remembers anything, and any node can finish what another
//! has begun. No script sees the issuer's tokens.

use std::sync::Arc;

use axum::{
    Extension,
    extract::Request,
    http::{HeaderMap, Method, header},
    response::{IntoResponse, Response},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use handfast_client::wire;
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::login;
use crate::http::{
    Problem,
    auth::Auth,
    body::{self, Bound, Json},
    codes,
    door::{Access, Routes},
    query_params::{NoQuery, QueryParams},
};

const PATH: &str = "/v1/sign-on";

/// The routes, and the roles that they need.
pub(crate) fn routes<S: Clone + Send + Sync + 'static>() -> Routes<S> {
    let routes = Routes::default().on(Method::GET, PATH, Access::Everybody, begin);
    routes.on(Method::POST, PATH, Access::Everybody, finish)
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(begin, finish))]
pub(crate) struct Document;

/// Where the browser comes back.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct ReturnAddress {
    /// The address of the console, which the issuer must know as one of the client's.
    #[serde(default)]
    redirect_uri: String,
}

/// Where a browser signs in.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/sign-on", operation_id = "begin_sign_on", tag = "node", params(ReturnAddress),
    responses((status = 200, description = "Empty without single sign-on.", body = wire::SignOn))
))]
async fn begin(
    Extension(auth): Extension<Arc<Auth>>,
    headers: HeaderMap,
    QueryParams(ReturnAddress { redirect_uri }): QueryParams<ReturnAddress>,
) -> Result<Response, Problem> {
    auth.check_origin(&headers)?;
    let mut begun = wire::SignOn::default();
    let (state, verifier) = (random(), random());
    let challenge = challenge(&verifier);
    let query = [
        ("redirect_uri", &*redirect_uri),
        ("state", &state),
        ("code_challenge", &challenge),
        ("code_challenge_method", "S256"),
        // This ties the token to the browser also where the issuer ignores the challenge.
        ("nonce", &challenge),
    ];
    if let Some(url) = auth.sign_in_page(&query).await? {
        (begun.url, begun.state, begun.verifier) = (Some(url), Some(state), Some(verifier));
    }
    Ok(([(header::CACHE_CONTROL, "no-store")], Json(begun)).into_response())
}

/// Logs a browser in that has come back from the issuer. The answer sets a cookie.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/sign-on", operation_id = "finish_sign_on", tag = "node",
    request_body = wire::FinishSignOn,
    responses((status = 200, description = "Who is logged in.", body = wire::Identity))
))]
async fn finish(
    Extension(auth): Extension<Arc<Auth>>,
    _: NoQuery,
    headers: HeaderMap,
    mut request: Request,
) -> Result<Response, Problem> {
    auth.check_origin(&headers)?;
    request.extensions_mut().insert(Bound(login::BODY_BYTES_MAX));
    // The usual error quotes what it could not read, which may be the code.
    let back: wire::FinishSignOn = serde_json::from_slice(&body::declared_json(request).await?)
        .map_err(|_| {
            let detail = "the body must have the strings `code`, `verifier` and `redirect_uri`";
            Problem::new(&codes::MALFORMED_JSON, detail)
        })?;
    let fields = [
        ("code", &*back.code),
        ("code_verifier", &back.verifier),
        ("redirect_uri", &back.redirect_uri),
    ];
    let (rights, id_token) = auth.sign_in(&fields, &challenge(&back.verifier)).await?;
    login::signed_on(&auth, &headers, rights, id_token.as_deref())
}

fn random() -> String {
    let mut bytes = [0; 32];
    SystemRandom::new().fill(&mut bytes).expect("the system has random numbers");
    URL_SAFE_NO_PAD.encode(bytes)
}

fn challenge(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(verifier))
}
