//! Cross-origin requests of web pages (CORS, in the Fetch standard).
//!
//! A browser hides an answer from a page unless the answer allows the page's origin, and hides most
//! headers unless they are exposed. The service cannot do that for what the proxy adds.

use axum::{
    body::Body,
    http::{
        HeaderValue, Method, Request, Response, StatusCode, Uri,
        header::{
            ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS,
            ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
            ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_REQUEST_HEADERS,
            ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
        },
    },
};
use serde::Deserialize;

use super::headers::add_to;

const EXPOSED: HeaderValue = HeaderValue::from_static(
    "Idempotency-Replayed, Idempotency-Expires, Idempotency-Stored, Retry-After, Location, Link",
);
const ANY: &str = "*";

/// The origin of web pages, such as `https://shop.example`, or `*` for all.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Origin(String);

impl TryFrom<String> for Origin {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let origin = text.to_ascii_lowercase();
        let is_plain = |url: Uri| match (url.scheme_str(), url.authority()) {
            (Some(scheme), Some(host)) => origin == format!("{scheme}://{host}"),
            _ => false,
        };
        if origin != ANY && (origin.contains(['*', '@']) || !origin.parse().is_ok_and(is_plain)) {
            return Err(format!(
                "{text:?} is not an origin: write `*`, or scheme, host and port without a path, \
                 such as https://shop.example"
            ));
        }
        // Browsers leave out the default port.
        let default_port = if origin.starts_with("https:") { ":443" } else { ":80" };
        Ok(Self(origin.strip_suffix(default_port).unwrap_or(&origin).into()))
    }
}

/// What the answer to one request needs.
pub(super) struct Cors {
    /// The value of `Access-Control-Allow-Origin`; `None` if the origin is not allowed.
    origin: Option<HeaderValue>,
    /// Of a preflight: the method and the headers that the page wants to send.
    preflight: Option<(HeaderValue, Option<HeaderValue>)>,
}

impl Cors {
    /// `None` if no origins are configured.
    pub fn of(allowed: &[Origin], request: &Request<Body>) -> Option<Self> {
        if allowed.is_empty() {
            return None;
        }
        let header = |name| request.headers().get(name).cloned();
        let has = |origin: &[u8]| allowed.iter().any(|one| one.0.as_bytes() == origin);
        let origin = header(ORIGIN).and_then(|origin| match has(origin.as_bytes()) {
            true => Some(origin),
            false => has(ANY.as_bytes()).then_some(HeaderValue::from_static(ANY)),
        });
        let method = header(ACCESS_CONTROL_REQUEST_METHOD);
        let method = method.filter(|_| request.method() == Method::OPTIONS);
        let preflight = method.map(|method| (method, header(ACCESS_CONTROL_REQUEST_HEADERS)));
        Some(Self { origin, preflight })
    }

    pub fn allow(self, mut answer: Response<Body>) -> Response<Body> {
        if let Some(origin) = self.origin {
            // A service that knows nothing of CORS refuses preflights.
            if self.preflight.is_some() && !answer.status().is_success() {
                answer = Response::default();
                *answer.status_mut() = StatusCode::NO_CONTENT;
            }
            let headers = answer.headers_mut();
            // With `*`, a service may allow more than the proxy does: cookies of some origins.
            if origin != ANY {
                headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
                headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            } else if !headers.contains_key(ACCESS_CONTROL_ALLOW_CREDENTIALS) {
                headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            }
            match self.preflight {
                Some((method, names)) => {
                    add_to(headers, ACCESS_CONTROL_ALLOW_METHODS, &method);
                    names.inspect(|names| add_to(headers, ACCESS_CONTROL_ALLOW_HEADERS, names));
                }
                None => add_to(headers, ACCESS_CONTROL_EXPOSE_HEADERS, &EXPOSED),
            }
        }
        // Also for other origins, so that no cache gives their answer to an allowed one.
        add_to(answer.headers_mut(), VARY, &HeaderValue::from_static("Origin"));
        answer
    }
}
