//! Access tokens by OAuth 2's client credentials grant (RFC 6749, section 4.4).
//!
//! No token, secret or body of the token endpoint gets into an error: errors are logged and shown.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use hyper::{
    HeaderMap, Method, Uri,
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue},
};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::ClientConfig;
use serde_json::Value;
use tokio::time::Instant;

use crate::{
    Secret,
    http::{Answer, CallSettings, Caller},
};

const RESPONSE_BYTES_MAX: usize = 64 * 1024;
const FETCH_WITHIN: Duration = Duration::from_secs(10);
/// After a failure, the endpoint is left alone for this long.
const PAUSE: Duration = Duration::from_secs(1);
/// The lifetime of a token that does not state one, and the longest that is believed.
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3600);
/// The error codes of section 5.2. Anything else in that field could repeat the secret.
const ERRORS: [&str; 7] = [
    "invalid_request",
    "invalid_client",
    "invalid_grant",
    "unauthorized_client",
    "unsupported_grant_type",
    "invalid_scope",
    "access_denied",
];
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Where and as whom a resource gets its access tokens.
#[derive(Clone)]
#[non_exhaustive]
pub struct OAuth2Settings {
    /// The token endpoint.
    pub token_url: String,
    /// The client's id.
    pub client_id: String,
    /// The client's secret.
    pub secret: Secret,
    /// Further parameters of the request, such as `scope`.
    pub parameters: Vec<(String, String)>,
    /// Whether the id and the secret are parameters too, instead of HTTP Basic.
    pub sends_secret_in_body: bool,
}

impl OAuth2Settings {
    /// A client that authenticates by HTTP Basic.
    pub fn new(token_url: String, client_id: String, secret: Secret) -> Self {
        Self { token_url, client_id, secret, parameters: Vec::new(), sends_secret_in_body: false }
    }
}

/// The access tokens of one resource.
pub(super) struct AccessTokens {
    settings: OAuth2Settings,
    endpoint: Caller,
    path: String,
    current: Mutex<Option<AccessToken>>,
    /// Held during a fetch, so that all calls share one. It has the last failure.
    fetching: tokio::sync::Mutex<Option<(Instant, String)>>,
}

#[derive(Clone)]
pub(super) struct AccessToken {
    pub(super) authorization: HeaderValue,
    pub(super) asked_at: Instant,
    lifetime: Duration,
}

impl AccessToken {
    /// A token is renewed before it expires, so that no call leaves with one that is about to.
    fn is_fresh(&self) -> bool {
        self.asked_at.elapsed() < self.lifetime.mul_f64(0.75)
    }

    fn is_valid(&self) -> bool {
        self.asked_at.elapsed() < self.lifetime.mul_f64(0.95)
    }
}

impl AccessTokens {
    pub(super) fn new(
        settings: OAuth2Settings,
        tls: ClientConfig,
        connect_timeout: Duration,
    ) -> Result<Self, String> {
        let url: Uri = settings.token_url.parse().map_err(|_| "it is not a URL")?;
        let (Some(scheme @ ("http" | "https")), Some(host)) = (url.scheme_str(), url.authority())
        else {
            return Err("it begins with neither `https://` nor `http://`".into());
        };
        let path = url.path_and_query().map_or("/", |path| path.as_str()).into();
        let url = &format!("{scheme}://{host}");
        let endpoint = CallSettings { url, token: None, tls, connections_max: 1, connect_timeout };
        let (current, fetching) = Default::default();
        Ok(Self { settings, endpoint: Caller::new(endpoint)?, path, current, fetching })
    }

    pub(super) fn address(&self) -> &Uri {
        self.endpoint.address()
    }

    /// A valid token. While one call renews it, the others go on with the old one.
    pub(super) async fn get(&self) -> Result<AccessToken, String> {
        let valid = || self.current.lock().clone().filter(AccessToken::is_valid);
        let mut failure = match valid() {
            Some(token) if token.is_fresh() => return Ok(token),
            Some(token) => match self.fetching.try_lock() {
                Ok(failure) => failure,
                Err(_) => return Ok(token),
            },
            None => self.fetching.lock().await,
        };
        if let Some(token) = valid().filter(AccessToken::is_fresh) {
            return Ok(token);
        }
        if let Some((_, why)) = failure.as_ref().filter(|(at, _)| at.elapsed() < PAUSE) {
            return valid().ok_or_else(|| why.clone());
        }
        match self.fetch().await {
            Ok(token) => Ok(self.current.lock().insert(token).clone()),
            Err(why) => {
                let why = format!("no access token from `oauth2.token_url`: {why}");
                *failure = Some((Instant::now(), why.clone()));
                valid().ok_or(why)
            }
        }
    }

    /// Forgets a token that the service has rejected, unless another call has replaced it.
    pub(super) fn reject(&self, token: &AccessToken) {
        self.current.lock().take_if(|current| current.asked_at == token.asked_at);
    }

    pub(super) async fn close(&self) {
        self.endpoint.close().await;
    }

    async fn fetch(&self) -> Result<AccessToken, String> {
        let OAuth2Settings { client_id, secret, parameters, .. } = &self.settings;
        let encoded = |text: &str| utf8_percent_encode(text, ESCAPED).to_string();
        let (id, secret) = (encoded(client_id), encoded(&secret.read()?));
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT, HeaderValue::from_static("application/json"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        let mut body = String::from("grant_type=client_credentials");
        body.extend(parameters.iter().map(|(name, value)| format!("&{name}={}", encoded(value))));
        if self.settings.sends_secret_in_body {
            body.extend(["&client_id=", &id, "&client_secret=", &secret]);
        } else {
            let basic = BASE64.encode(format!("{id}:{secret}"));
            headers.insert(AUTHORIZATION, authorization("Basic", &basic)?);
        }
        let request = self.endpoint.request(Method::POST, &self.path, headers, body.into())?;
        let asked_at = Instant::now();
        let answer = self.endpoint.send(request, RESPONSE_BYTES_MAX, FETCH_WITHIN).await;
        token_in(&answer.map_err(|error| error.to_string())?, asked_at)
    }
}

fn token_in(answer: &Answer, asked_at: Instant) -> Result<AccessToken, String> {
    let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let Some(token) = body["access_token"].as_str().filter(|_| answer.status.is_success()) else {
        let error = body["error"].as_str().filter(|error| ERRORS.contains(error));
        return Err(format!("it answered {}: {}", answer.status, error.unwrap_or("no token")));
    };
    if body["token_type"].as_str().is_some_and(|kind| !kind.eq_ignore_ascii_case("bearer")) {
        return Err("its `token_type` is not `Bearer`".into());
    }
    // Some endpoints write the number as a text.
    let seconds = body["expires_in"].as_f64().or_else(|| body["expires_in"].as_str()?.parse().ok());
    let lifetime = seconds.filter(|seconds| *seconds > 0.0).map(Duration::try_from_secs_f64);
    let lifetime = lifetime.and_then(Result::ok).unwrap_or(LIFETIME_MAX).min(LIFETIME_MAX);
    Ok(AccessToken { authorization: authorization("Bearer", token)?, asked_at, lifetime })
}

fn authorization(scheme: &str, credentials: &str) -> Result<HeaderValue, String> {
    let mut value = HeaderValue::try_from(format!("{scheme} {credentials}"))
        .map_err(|_| "the token contains characters that are not allowed in a header")?;
    value.set_sensitive(true);
    Ok(value)
}
