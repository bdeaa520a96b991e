//! Answers, as they are stored and repeated.

use std::time::{Duration, UNIX_EPOCH};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use hyper::{
    HeaderMap, Response, StatusCode, Uri,
    header::{self, HeaderName, HeaderValue},
    http::response::Parts,
};

use super::{
    refusal::Refusal,
    rule::{Rule, segments},
};
use crate::{
    connection::link::json,
    wire::{KeyEnd, KeyReplay, StoredResponse},
};

/// `true` in an answer that was given before.
const REPLAYED: HeaderName = HeaderName::from_static("idempotency-replayed");
/// When the answer is forgotten.
const EXPIRES: HeaderName = HeaderName::from_static("idempotency-expires");
/// `false` in an answer that is too large to be stored, or that the store did not take.
const STORED: HeaderName = HeaderName::from_static("idempotency-stored");

/// The end of the year 9999, after which there are no HTTP dates.
const LAST_DATE_MS: u64 = 253_402_300_799_000;

/// After these, the request may be tried again: it was refused before it had an effect, or can
/// succeed later, at another address or with other credentials.
const RETRY: [u16; 20] = [
    308, 400, 401, 403, 405, 406, 408, 409, 411, 413, 414, 415, 421, 422, 423, 425, 426, 428, 429,
    431,
];

/// They belong to one connection or one moment.
const NOT_STORED: [HeaderName; 10] = [
    header::CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    header::CONTENT_LENGTH,
    header::DATE,
    header::PROXY_AUTHENTICATE,
];

/// Whether a header usually holds a credential, or the rule says that it does.
fn is_secret(rule: &Rule, name: &str) -> bool {
    let is_usual = matches!(
        name.strip_prefix("x-").unwrap_or(name),
        "access-token"
            | "amz-security-token"
            | "api-key"
            | "api-token"
            | "apikey"
            | "auth-token"
            | "authentication-info"
            | "authorization"
            | "cookie"
            | "csrf-token"
            | "id-token"
            | "proxy-authentication-info"
            | "proxy-authorization"
            | "refresh-token"
            | "session-token"
            | "set-cookie"
            | "subject-token"
            | "xsrf-token"
    );
    is_usual || rule.secret_headers.iter().any(|secret| secret.eq_ignore_ascii_case(name))
}

/// What an answer says about its request. A service can say it itself, with a [`KeyEnd`] in the
/// extensions of the response.
///
/// If the store is atomic, nothing remains of a request that the service could not carry out, so it
/// may be tried again.
pub fn end(rule: &Rule, asked: &Uri, head: &Parts, is_atomic: bool) -> KeyEnd {
    let status = head.status.as_u16();
    if let Some(said) = head.extensions.get::<KeyEnd>() {
        return *said;
    }
    let may_be_retried = RETRY.contains(&status)
        || is_atomic && status >= 500
        || status == 307 && is_respelt(asked, &head.headers);
    match status {
        _ if rule.retry.contains(&status) => KeyEnd::Retry,
        _ if may_be_retried && !rule.keep.contains(&status) => KeyEnd::Retry,
        ..400 => KeyEnd::Done,
        _ => KeyEnd::Failed,
    }
}

/// Whether a redirect leads to the same path, with other slashes, case, scheme or host. Routers
/// send that before any work. Another 307 may come after it: it is the default of some frameworks.
fn is_respelt(asked: &Uri, answer: &HeaderMap) -> bool {
    let location = answer.get(header::LOCATION).and_then(|to| Uri::try_from(to.as_bytes()).ok());
    let path = |uri: &Uri| segments(uri.path()).map(str::to_ascii_lowercase).collect::<Vec<_>>();
    location.is_some_and(|to| path(&to) == path(asked) && to.query() == asked.query())
}

/// An answer to store, without its body.
pub fn stored(rule: &Rule, head: &Parts) -> StoredResponse {
    let status = head.status.as_u16();
    let mut stored = StoredResponse { status, omitted: true, ..StoredResponse::default() };
    let named = head.headers.get_all(header::CONNECTION).iter().filter_map(|v| v.to_str().ok());
    let named: Vec<_> = named.flat_map(|names| names.split(',').map(str::trim)).collect();
    let is_stored =
        |name: &&HeaderName| !NOT_STORED.contains(name) && !is_secret(rule, name.as_str());
    for name in head.headers.keys().filter(is_stored) {
        let values: Vec<_> = head.headers.get_all(name).iter().collect();
        let is_own = |named: &&str| named.eq_ignore_ascii_case(name.as_str());
        if named.iter().any(is_own) || values.iter().any(|value| value.is_sensitive()) {
            continue;
        }
        let values = values.iter().map(|value| str::from_utf8(value.as_bytes()));
        if let Ok(values) = values.collect::<Result<Vec<_>, _>>() {
            stored.headers.insert(name.as_str().into(), values.join(", "));
        }
    }
    stored
}

/// Adds the body to an answer.
pub fn with_body(stored: StoredResponse, body: &[u8]) -> StoredResponse {
    let (body, base64) = match str::from_utf8(body) {
        Ok(text) => (text.into(), false),
        Err(_) => (STANDARD.encode(body), true),
    };
    StoredResponse { body, base64, omitted: false, ..stored }
}

/// The response to a request that was done before.
pub fn replayed(replay: KeyReplay, docs: &str) -> Response<Bytes> {
    let KeyReplay { response: stored, expires_at_ms, .. } = replay;
    let status = stored.status;
    let mut response = restored(stored).unwrap_or_else(|| Refusal::Omitted(status).response(docs));
    let expires = UNIX_EPOCH + Duration::from_millis(expires_at_ms.min(LAST_DATE_MS));
    if let Ok(expires) = HeaderValue::try_from(httpdate::fmt_http_date(expires)) {
        response.headers_mut().insert(EXPIRES, expires);
    }
    response
}

/// A stored answer as a response. `None` if its body is not stored.
fn restored(stored: StoredResponse) -> Option<Response<Bytes>> {
    let body = match stored.base64 {
        _ if stored.omitted => return None,
        true => STANDARD.decode(stored.body).ok()?.into(),
        false => stored.body.into(),
    };
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::from_u16(stored.status).ok()?;
    for (name, value) in stored.headers {
        // As bytes, because `http` refuses a text that is not ASCII.
        let value = HeaderValue::try_from(value.into_bytes());
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), value) {
            response.headers_mut().insert(name, value);
        }
    }
    response.headers_mut().insert(REPLAYED, HeaderValue::from_static("true"));
    Some(response)
}

/// Says that an answer is not stored.
pub fn mark_lost(headers: &mut HeaderMap) {
    headers.insert(STORED, HeaderValue::from_static("false"));
}

/// The response to a request while the same one is running: its answer will be at `address`.
pub fn accepted(address: &str) -> Response<Bytes> {
    let body = json(&serde_json::json!({ "state": "running", "answer_at": address }));
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::ACCEPTED;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    if let Ok(address) = HeaderValue::from_bytes(address.as_bytes()) {
        headers.insert(header::LOCATION, address);
    }
    response
}
