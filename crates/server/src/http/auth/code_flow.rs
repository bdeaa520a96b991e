//! The node's side of a browser's sign-in: it trades the code for tokens, and finds the role in the
//! ID token, the access token or UserInfo.

use std::{slice, sync::Arc, sync::atomic::Ordering::Relaxed};

use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use form_urlencoded::byte_serialize as encode;
use handfast_node::config::ClientAuth;
use handfast_participants::Secret;
use serde_json::Value;

use super::{
    Rights,
    claims::NoRole,
    issuer::Issuer,
    jwt::{self, Audience, VerifiedJwt},
    session::{self, Session},
};
use crate::http::{Problem, codes};

/// A browser that has signed in.
pub(crate) struct SignedIn {
    pub rights: Rights,
    /// The ID token, if it gives these rights by itself.
    pub id_token: Option<String>,
}

/// The issuer at which the console signs in, if there is one. The choice never depends on which
/// issuer is reachable, so a code goes only to the issuer that made it.
pub(super) async fn console_issuer(
    issuers: &[Arc<Issuer>],
) -> Result<Option<&Arc<Issuer>>, Problem> {
    let is_chosen = issuers.iter().any(|it| it.settings.is_for_console);
    let candidates = issuers.iter().filter(|it| it.settings.is_for_console == is_chosen);
    let candidates: Vec<_> = candidates.filter(|it| it.settings.keys_url.is_none()).collect();
    // An issuer that needs a token is usually Kubernetes, whose outage must not lock people out.
    let (usual, unlikely): (Vec<_>, Vec<_>) =
        candidates.into_iter().partition(|it| it.settings.token.is_none());
    for issuer in [usual, unlikely].concat() {
        if issuer.addresses().await?.sign_in_page().is_some() {
            return Ok(Some(issuer));
        }
    }
    Ok(None)
}

/// Where a browser signs in, with these parameters.
pub(super) async fn page(
    issuer: &Issuer,
    query: &[(&str, &str)],
) -> Result<Option<String>, Problem> {
    let addresses = issuer.addresses().await?;
    let (client, scope) = (&*issuer.settings.client_id, &*issuer.settings.scope);
    let own = [("response_type", "code"), ("client_id", client), ("scope", scope)];
    let query = form(&[&own, query].concat());
    let joint = |page: &str| if page.contains('?') { '&' } else { '?' };
    Ok(addresses.sign_in_page().map(|page| format!("{page}{}{query}", joint(page))))
}

/// Signs in the browser whose code is among `fields`. The ID token must have this `nonce`.
pub(super) async fn finish(
    issuer: &Arc<Issuer>,
    fields: &[(&str, &str)],
    nonce: &str,
) -> Result<SignedIn, Problem> {
    let busy = |_| Problem::new(&codes::BUSY, "too many browsers sign in at once");
    let _permit = issuer.exchanges.try_acquire().map_err(busy)?;
    let tokens = exchange(issuer, fields).await?;
    let id_token = tokens["id_token"].as_str().unwrap_or_default();
    let only = slice::from_ref(issuer);
    let verified = jwt::verify(only, id_token.as_bytes(), Audience::Configured).await?;
    if verified.claims["nonce"] != nonce {
        return Err(refused(issuer, "the issuer's token is for another browser"));
    }
    let (session, id_token) = match Session::with_roles_in(&verified, &verified.claims)? {
        Ok(session) => (session, Some(id_token.into())),
        Err(why) => {
            let access_token = tokens["access_token"].as_str();
            (by_access_token(issuer, &verified, access_token, why).await?, None)
        }
    };
    Ok(SignedIn { rights: session.rights(issuer)?, id_token })
}

/// The session of an ID token that has no role, for the reason `why`.
async fn by_access_token(
    issuer: &Arc<Issuer>,
    id_token: &VerifiedJwt<'_>,
    access_token: Option<&str>,
    mut why: NoRole,
) -> Result<Session, Problem> {
    let subject = id_token.claims["sub"].as_str();
    let Some((access_token, subject)) = access_token.zip(subject) else {
        return Err(session::no_role(id_token, why, ""));
    };
    let claims = access_token_claims(issuer, access_token).await?;
    if let Some(claims) = claims.filter(|claims| claims["sub"] == subject) {
        match Session::with_roles_in(id_token, &claims)? {
            Ok(session) => return Ok(session),
            Err(other) => why = why.max(other),
        }
    }
    let Some(url) = issuer.addresses().await?.userinfo_endpoint else {
        return Err(session::no_role(id_token, why, ""));
    };
    let note = match user_info(issuer, &url, access_token).await {
        Ok((StatusCode::OK, claims)) if claims["sub"] == subject => {
            match Session::with_roles_in(id_token, &claims)? {
                Ok(session) => return Ok(session),
                Err(other) => why = why.max(other),
            }
            String::new()
        }
        Ok((StatusCode::OK, _)) => "; UserInfo does not have the ID token's `sub`".into(),
        Ok((status, _)) => format!("; UserInfo answered {status}"),
        // The role is unknown, and not missing.
        Err(cause) if why == NoRole::ClaimAbsent => return Err(issuer.unavailable(&cause)),
        Err(cause) => format!("; {cause}"),
    };
    Err(session::no_role(id_token, why, &note))
}

/// The claims of an access token, if it is a valid JWT of this issuer, for this node or its client.
async fn access_token_claims(issuer: &Arc<Issuer>, token: &str) -> Result<Option<Value>, Problem> {
    let only = slice::from_ref(issuer);
    let claims = match jwt::verify(only, token.as_bytes(), Audience::CheckedByCaller).await {
        Ok(verified) => verified.claims,
        Err(problem) if problem.wire().code == codes::UNAUTHORIZED.name => return Ok(None),
        Err(problem) => return Err(problem),
    };
    let settings = &issuer.settings;
    let audiences = claims["aud"].as_array().map_or(slice::from_ref(&claims["aud"]), |all| all);
    // Keycloak's access token is for `account`, and names the client that asked for it.
    let is_ours = settings.audiences.iter().any(|ours| audiences.iter().any(|it| it == ours))
        || ["azp", "client_id", "cid"].iter().any(|name| claims[name] == settings.client_id);
    Ok(is_ours.then_some(claims))
}

/// The error is a failure that may pass.
async fn user_info(issuer: &Issuer, url: &str, token: &str) -> Result<(StatusCode, Value), String> {
    let token = Some(Secret::Text(token.into()));
    match issuer.send(Method::GET, url, token, HeaderMap::new(), String::new()).await? {
        (status, _) if may_pass(status) => Err(format!("UserInfo answered {status}")),
        response => Ok(response),
    }
}

/// The issuer's tokens for a code. They include an ID token, and are not verified yet.
async fn exchange(issuer: &Issuer, fields: &[(&str, &str)]) -> Result<Value, Problem> {
    let addresses = issuer.addresses().await?;
    let url = addresses.token_endpoint.as_deref();
    let url = url.ok_or_else(|| refused(issuer, "the issuer signs no browser in"))?;
    let (first, second) = client_auths(issuer, &addresses.token_endpoint_auth_methods_supported);
    let mut response = request_tokens(issuer, url, fields, first).await?;
    // An issuer lists the methods of all its clients, but may allow each client only one.
    if let Some(second) = second.filter(|_| refuses_client(&response)) {
        let retried = request_tokens(issuer, url, fields, second).await?;
        if !refuses_client(&retried) {
            issuer.wants_secret_in_form.store(second == ClientAuth::Post, Relaxed);
            response = retried;
        }
    }
    let (status, tokens) = response;
    if status.is_success() && tokens["id_token"].is_string() {
        return Ok(tokens);
    }
    // Anything but a code could repeat the secret.
    let is_code = |it: &&str| it.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    let error = tokens["error"].as_str().filter(is_code).unwrap_or("no ID token");
    let why = format!("the issuer answered {status}: {error}");
    if may_pass(status) {
        return Err(issuer.unavailable(&why));
    }
    if matches!(error, "invalid_client" | "unauthorized_client") {
        let section = issuer.settings.section();
        let cure = format!("Check `client_id`, the secret and `client_auth` in `{section}`.");
        return Err(refused(issuer, &why).cure(cure));
    }
    Err(refused(issuer, &why))
}

/// How to send the client's secret, and how else if the issuer refuses that.
fn client_auths(issuer: &Issuer, listed: &[String]) -> (ClientAuth, Option<ClientAuth>) {
    use ClientAuth::{Basic, Post};
    let lists = |method: &str| listed.iter().any(|it| it == method);
    match (issuer.settings.client_auth, lists("client_secret_basic"), lists("client_secret_post")) {
        (Some(chosen), ..) => (chosen, None),
        _ if issuer.settings.client_secret.is_none() => (Post, None),
        (None, false, true) => (Post, None),
        (None, true, false) => (Basic, None),
        _ if issuer.wants_secret_in_form.load(Relaxed) => (Post, Some(Basic)),
        _ => (Basic, Some(Post)),
    }
}

/// Whether the refusal may concern the client. Issuers have many codes for that, but one for a
/// wrong code.
fn refuses_client((status, body): &(StatusCode, Value)) -> bool {
    let is_refusal = status.is_client_error() || body["error"].is_string();
    is_refusal && !may_pass(*status) && body["error"] != "invalid_grant"
}

fn may_pass(status: StatusCode) -> bool {
    status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS
}

async fn request_tokens(
    issuer: &Issuer,
    url: &str,
    fields: &[(&str, &str)],
    client_auth: ClientAuth,
) -> Result<(StatusCode, Value), Problem> {
    let client = &*issuer.settings.client_id;
    let secret = issuer.settings.client_secret.as_ref().map(Secret::read).transpose();
    let secret = secret.map_err(|why| issuer.unavailable(&why))?;
    let mut fields = [fields, &[("grant_type", "authorization_code")]].concat();
    let mut headers = HeaderMap::new();
    let content_type = HeaderValue::from_static("application/x-www-form-urlencoded");
    headers.insert(header::CONTENT_TYPE, content_type);
    match &secret {
        Some(secret) if client_auth == ClientAuth::Basic => {
            // RFC 6749, 2.3.1: both are encoded as in a form first.
            let encoded = |text: &str| String::from_iter(encode(text.as_bytes()));
            let pair = STANDARD.encode(format!("{}:{}", encoded(client), encoded(secret)));
            let mut value = HeaderValue::try_from(format!("Basic {pair}")).expect("it is ASCII");
            value.set_sensitive(true);
            headers.insert(header::AUTHORIZATION, value);
        }
        Some(secret) => fields.extend([("client_id", client), ("client_secret", secret)]),
        None => fields.push(("client_id", client)),
    }
    let response = issuer.send(Method::POST, url, None, headers, form(&fields)).await;
    response.map_err(|why| issuer.unavailable(&why))
}

fn form(fields: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
}

fn refused(issuer: &Issuer, why: &str) -> Problem {
    let cure = format!("Sign in again, or check `{}`.", issuer.settings.section());
    Problem::new(&codes::UNAUTHORIZED, why).cure(cure)
}
