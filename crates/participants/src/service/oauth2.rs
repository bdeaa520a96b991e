//! Access tokens by OAuth 2's client credentials grant (RFC 6749, section 4.4).
//!
//! No token, secret or body of the token endpoint gets into an error: errors are logged and shown.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use hyper::{
    HeaderMap, Method, StatusCode, Uri,
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue},
};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use rustls::ClientConfig;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::answer::body_text;
use crate::{
    Secret,
    http::{
        Answer, CallSettings, Caller, OutboundProxy,
        credentials::{Credential, CredentialHistory, Source},
    },
};

const RESPONSE_BYTES_MAX: usize = 64 * 1024;
const FETCH_WITHIN: Duration = Duration::from_secs(10);
/// After a failure, the endpoint is left alone for this long.
const PAUSE: Duration = Duration::from_secs(1);
/// The lifetime of a token that does not state one, and the longest that is believed.
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3600);
/// Endpoints round the time that is left to whole seconds.
const ROUNDING: Duration = Duration::from_secs(1);
/// A token that has been about to expire for this long does not expire: that is what some
/// endpoints mean by `expires_in: 0`.
const EXPIRING_MAX: Duration = Duration::from_secs(60);
/// The error codes of section 5.2 and RFC 8707. Any other text there could repeat the secret.
const ERRORS: [&str; 8] = [
    "invalid_request",
    "invalid_client",
    "invalid_grant",
    "unauthorized_client",
    "unsupported_grant_type",
    "invalid_scope",
    "invalid_target",
    "access_denied",
];
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Where and as whom a resource gets its access tokens.
#[derive(Clone)]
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
    /// The last token that was about to expire when it came, and since when it has come so.
    expiring: Mutex<Option<(HeaderValue, Instant)>>,
    /// Those of the resource, which get the client's secret and each token.
    credentials: Arc<CredentialHistory>,
}

#[derive(Clone)]
pub(super) struct AccessToken {
    pub(super) authorization: HeaderValue,
    pub(super) asked_at: Instant,
    received_at: Instant,
    /// `None` if the endpoint has stated none that is believed.
    lifetime: Option<Duration>,
}

impl AccessToken {
    /// A token is renewed before it expires, so that no call leaves with one that is about to.
    fn is_fresh(&self) -> bool {
        self.asked_at.elapsed() < self.lifetime.unwrap_or(LIFETIME_MAX).mul_f64(0.75)
    }

    fn is_valid(&self) -> bool {
        self.asked_at.elapsed() < self.lifetime.unwrap_or(LIFETIME_MAX).mul_f64(0.95)
    }

    /// Whether it may have expired by now, according to its endpoint.
    pub(super) fn is_expiring(&self) -> bool {
        self.lifetime.is_some_and(|lifetime| self.asked_at.elapsed() + ROUNDING >= lifetime)
    }

    /// Whether another token might not get this status. `was_kept`: it is older than the call.
    /// Some services answer an expired token with 403.
    pub(super) fn may_explain(&self, status: StatusCode, was_kept: bool) -> bool {
        match status {
            StatusCode::UNAUTHORIZED => was_kept || self.is_expiring(),
            StatusCode::FORBIDDEN => was_kept && self.lifetime.is_none() || self.is_expiring(),
            _ => false,
        }
    }
}

impl AccessTokens {
    pub(super) fn new(
        settings: OAuth2Settings,
        (tls, connect_timeout, proxy): (ClientConfig, Duration, Option<&OutboundProxy>),
        credentials: &Arc<CredentialHistory>,
    ) -> Result<Self, String> {
        let url: Uri = settings.token_url.parse().map_err(|_| "it is not a URL")?;
        let (Some(scheme @ ("http" | "https")), Some(host)) = (url.scheme_str(), url.authority())
        else {
            return Err("it begins with neither `https://` nor `http://`".into());
        };
        let path = url.path_and_query().map_or("/", |path| path.as_str()).into();
        let url = &format!("{scheme}://{host}");
        let endpoint = CallSettings { url, token: None, tls, connections_max: 1, connect_timeout };
        let (endpoint, credentials) = (Caller::new(endpoint)?.through(proxy), credentials.clone());
        let (current, fetching, expiring) = Default::default();
        Ok(Self { settings, endpoint, path, current, fetching, expiring, credentials })
    }

    pub(super) fn address(&self) -> &Uri {
        self.endpoint.address()
    }

    /// A valid token. While one call renews it, the others go on with the old one.
    pub(super) async fn get(&self) -> Result<AccessToken, String> {
        let valid = || self.current.lock().clone().filter(AccessToken::is_valid);
        let needed_at = Instant::now();
        let mut failure = match valid() {
            Some(token) if token.is_fresh() => return Ok(token),
            Some(token) => match self.fetching.try_lock() {
                Ok(failure) => failure,
                Err(_) => return Ok(token),
            },
            None => self.fetching.lock().await,
        };
        // No better token can be had than one that came during the wait, however short its life.
        let is_best = |token: &AccessToken| token.is_fresh() || token.received_at > needed_at;
        if let Some(token) = self.current.lock().clone().filter(is_best) {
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
        let plain_secret = secret.read()?;
        let (id, secret) = (encoded(client_id), encoded(&plain_secret));
        let basic = BASE64.encode(format!("{id}:{secret}"));
        let both = || [&plain_secret, &basic].map(|it| Credential::Certain(it.clone())).into();
        self.credentials.add(Source::ClientSecret, &plain_secret, &both);
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT, HeaderValue::from_static("application/json"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        let mut body = String::from("grant_type=client_credentials");
        body.extend(parameters.iter().map(|(name, value)| format!("&{name}={}", encoded(value))));
        if self.settings.sends_secret_in_body {
            body.extend(["&client_id=", &id, "&client_secret=", &secret]);
        } else {
            headers.insert(AUTHORIZATION, authorization("Basic", &basic)?);
        }
        let request = self.endpoint.request(Method::POST, &self.path, headers, body.into())?;
        let asked_at = Instant::now();
        let answer = self.endpoint.send(request, RESPONSE_BYTES_MAX, FETCH_WITHIN).await;
        let (token, lifetime) = token_in(&answer.map_err(|error| error.to_string())?)?;
        let authorization = authorization("Bearer", &token)?;
        self.credentials.add_secret(Source::BearerToken, &token);
        let lifetime = lifetime.filter(|it| *it > ROUNDING || self.may_expire(&authorization));
        Ok(AccessToken { authorization, asked_at, received_at: Instant::now(), lifetime })
    }

    /// Whether to believe that this token is about to expire.
    fn may_expire(&self, authorization: &HeaderValue) -> bool {
        let mut expiring = self.expiring.lock();
        expiring.take_if(|(earlier, _)| earlier != authorization);
        let (_, since) = expiring.get_or_insert_with(|| (authorization.clone(), Instant::now()));
        since.elapsed() < EXPIRING_MAX
    }
}

/// The token in a response, and its lifetime.
fn token_in(answer: &Answer) -> Result<(String, Option<Duration>), String> {
    let fields = fields_in(&body_text(answer));
    let field = |name: &str| fields.get(name).map(|it| it.trim()).filter(|it| !it.is_empty());
    if !answer.is_whole {
        return Err(format!("it answered with more than {RESPONSE_BYTES_MAX} bytes"));
    }
    let Some(token) = field("access_token").filter(|_| answer.status.is_success()) else {
        let error = field("error").filter(|error| ERRORS.contains(error));
        return Err(format!("it answered {}: {}", answer.status, error.unwrap_or("no token")));
    };
    if field("token_type").is_some_and(|kind| !kind.eq_ignore_ascii_case("bearer")) {
        return Err("its `token_type` is not `Bearer`".into());
    }
    let seconds = field("expires_in").and_then(|text| text.parse::<f64>().ok());
    // A larger number may be in milliseconds, or a point in time.
    let seconds = seconds.filter(|seconds| *seconds <= LIFETIME_MAX.as_secs_f64());
    Ok((token.into(), seconds.map(|seconds| Duration::from_secs_f64(seconds.max(0.0)))))
}

/// The texts and numbers of a JSON object, or the fields of a form. Endpoints declare either as
/// the other, or as plain text.
fn fields_in(body: &str) -> BTreeMap<String, String> {
    if body.trim_start().starts_with(['{', '[', '<']) {
        let fields: BTreeMap<String, &RawValue> = serde_json::from_str(body).unwrap_or_default();
        let text = |json: &str| {
            serde_json::from_str(json)
                .ok()
                .or_else(|| json.parse::<f64>().ok().map(|_| json.into()))
        };
        return fields.into_iter().filter_map(|(name, it)| Some((name, text(it.get())?))).collect();
    }
    // No token has a space, so a `+` is one that the endpoint has not escaped.
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let fields = body.trim().split('&').filter_map(|field| field.split_once('='));
    fields.map(|(name, value)| (decoded(name), decoded(value))).collect()
}

fn authorization(scheme: &str, credentials: &str) -> Result<HeaderValue, String> {
    let mut value = HeaderValue::try_from(format!("{scheme} {credentials}").into_bytes())
        .map_err(|_| "the token contains characters that are not allowed in a header")?;
    value.set_sensitive(true);
    Ok(value)
}
