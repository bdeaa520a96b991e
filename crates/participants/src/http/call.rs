//! Calls over HTTP: a few connections that are kept, bounded bodies, bounded time.

use std::{borrow::Cow, pin::pin, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::{
    HeaderMap, Method, Request, StatusCode, Uri,
    body::Incoming,
    header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue},
    http::uri::PathAndQuery,
};
use rustls::ClientConfig;
use tokio::time::{Instant, timeout_at};

use super::{
    OutboundProxy,
    content::decompressed,
    credentials::{Credential, CredentialHistory, Credentials, Source, TextKind},
    pool::Pool,
};
use crate::{Secret, Settings, secret::FromSecret, sharing::Permits};

/// Longest body, of a request and of an answer.
pub const BODY_BYTES_MAX: usize = 1024 * 1024;
/// An idle connection is closed before the other side's patience may end.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Calls one service. A token is never shown.
pub struct Caller {
    pool: Pool<Full<Bytes>>,
    host: HeaderValue,
    /// What every path starts with; without a `/` at its end.
    base_path: String,
    authorization: Option<FromSecret<HeaderValue>>,
    pub(super) places: Permits,
    /// What its responses must not repeat.
    pub(crate) credentials: Arc<CredentialHistory>,
}

/// How to call.
pub struct CallSettings<'a> {
    /// `http://` or `https://`, host, port, and a path if the service is not at the root.
    pub url: &'a str,
    /// The bearer token.
    pub token: Option<Secret>,
    /// With the trusted authorities.
    pub tls: ClientConfig,
    /// Most calls at once.
    pub connections_max: usize,
    /// Most time to make a connection.
    pub connect_timeout: Duration,
}

/// An answer of a service.
pub struct Answer {
    /// Its status.
    pub status: StatusCode,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body, or only the start of it if it is longer than was to be read.
    pub body: Bytes,
    /// Whether that is all of it.
    pub is_whole: bool,
    /// Why the body is still compressed, if it is.
    pub fault: Option<String>,
    /// The credentials that it may repeat. Texts that are made from it must be hidden with them.
    pub(crate) credentials: Credentials,
}

/// Why a call has no answer.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// Nothing of the request left this process.
    #[error("{0}")]
    NotSent(String),
    /// Nothing was sent: as many calls as may be were under way here.
    #[error("all connections are busy")]
    Busy,
    /// It may have arrived and may have been done.
    #[error("{0}")]
    NoAnswer(String),
    /// It was answered with more than is read; the same call would be again.
    #[error("the answer is longer than {BODY_BYTES_MAX} bytes")]
    TooLong,
}

impl Caller {
    /// Calls the service at a resource's address.
    pub(crate) fn of(
        settings: &Settings,
        tls: ClientConfig,
        connections_max: usize,
    ) -> Result<Self, String> {
        Self::new(CallSettings {
            url: settings.url.strip_prefix("service+").unwrap_or(&settings.url),
            token: settings.secret.clone(),
            tls,
            connections_max,
            connect_timeout: settings.connect_timeout,
        })
    }

    /// Makes no connection yet.
    ///
    /// # Errors
    /// What is wrong with the settings, without secrets.
    pub fn new(settings: CallSettings<'_>) -> Result<Self, String> {
        let base: Uri = settings.url.parse().map_err(|_| "the address is not a URL".to_owned())?;
        let authority = base.authority().ok_or("the address has no host")?;
        if authority.as_str().contains('@') {
            return Err("the address holds a user or password; use a bearer token".into());
        }
        if base.query().is_some() {
            return Err("the address has a query".into());
        }
        // The port goes without saying where it is the scheme's own.
        let own_port = if base.scheme_str() == Some("https") { 443 } else { 80 };
        let named = match base.port_u16() {
            Some(port) if port == own_port => authority.host(),
            _ => authority.as_str(),
        };
        let host = HeaderValue::from_str(named);
        let host = host.map_err(|_| "the address is not a URL".to_owned())?;
        let base_path = base.path().trim_end_matches('/').to_owned();
        let credentials = Arc::<CredentialHistory>::default();
        credentials.add(Source::Address, &base_path, &|| Credential::in_path(&base_path));
        let bearer =
            |token| FromSecret::hidden_by(&credentials, Source::BearerToken, token, bearer);
        let authorization = settings.token.map(bearer).transpose()?;
        let pool = Pool::new(base, settings.tls, settings.connect_timeout, IDLE_TIMEOUT);
        let places = Permits::new(settings.connections_max);
        Ok(Self { pool, host, base_path, authorization, places, credentials })
    }

    /// Makes the calls go through a proxy, unless that lists their host as a direct one. A response
    /// that is the proxy's own becomes a [`CallError`].
    #[must_use]
    pub fn through(mut self, proxy: Option<&OutboundProxy>) -> Self {
        self.pool.connector.proxy = proxy.filter(|it| it.is_for(&self.pool.address)).cloned();
        self
    }

    /// Tries whether the way through the proxy is open; `None` without a proxy.
    pub(crate) async fn check_proxy(&self) -> Option<Result<(), String>> {
        self.pool.connector.proxy.as_ref()?;
        Some(self.pool.connector.socket(&self.pool.address).await.map(drop))
    }

    /// Closes all connections. Calls that are under way get no answer, and later ones are not sent.
    pub async fn close(&self) {
        self.pool.close().await;
    }

    pub(crate) fn address(&self) -> &Uri {
        &self.pool.address
    }

    /// Sends JSON, or nothing, and reads an answer of at most [`BODY_BYTES_MAX`], within a time.
    ///
    /// # Errors
    /// There is no answer; whether the request arrived is said.
    pub async fn call(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
        within: Duration,
    ) -> Result<(StatusCode, Bytes), CallError> {
        let request = self.request(method, path, HeaderMap::new(), body);
        let request = request.map_err(CallError::NotSent)?;
        let answer = self.send(request, BODY_BYTES_MAX, within).await?;
        if let Some(fault) = answer.fault {
            return Err(CallError::NoAnswer(format!("the answer cannot be read: {fault}")));
        }
        if !answer.is_whole {
            return Err(CallError::TooLong);
        }
        if !answer.status.is_success()
            && let text = String::from_utf8_lossy(&answer.body)
            && let Cow::Owned(hidden) = answer.credentials.hide(&text, TextKind::Error)
        {
            return Ok((answer.status, hidden.into()));
        }
        Ok((answer.status, answer.body))
    }

    /// A request for a path below the address. The bearer token wins over `headers`; a body is JSON
    /// if they do not say otherwise.
    ///
    /// # Errors
    /// What is wrong with it; it cannot be sent.
    pub fn request(
        &self,
        method: Method,
        path: &str,
        mut headers: HeaderMap,
        body: Vec<u8>,
    ) -> Result<Request<Full<Bytes>>, String> {
        if body.len() > BODY_BYTES_MAX {
            return Err(format!("the request exceeds {BODY_BYTES_MAX} bytes"));
        }
        // Only a path: nothing in it can change where the request goes.
        let path = PathAndQuery::try_from([&self.base_path, path].concat());
        let path = path.map_err(|why| format!("the path cannot be sent: {why}"))?;
        headers.insert(HOST, self.host.clone());
        if let Some(authorization) = &self.authorization {
            headers.insert(AUTHORIZATION, authorization.get());
        }
        if !body.is_empty() && !headers.contains_key(CONTENT_TYPE) {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        let mut request = Request::new(Full::new(Bytes::from(body)));
        *request.method_mut() = method;
        *request.uri_mut() = path.into();
        *request.headers_mut() = headers;
        Ok(request)
    }

    /// Sends a request and reads an answer whose body has at most so many bytes, within a time,
    /// some of which it may have to wait for a place.
    ///
    /// # Errors
    /// There is no answer; whether the request arrived is said.
    pub async fn send(
        &self,
        request: Request<Full<Bytes>>,
        body_bytes_max: usize,
        within: Duration,
    ) -> Result<Answer, CallError> {
        self.send_and_close_if(request, body_bytes_max, within, &|_, _| false).await
    }

    /// As [`Caller::send`], but does not use the connection again if `closes` says so.
    pub(crate) async fn send_and_close_if(
        &self,
        request: Request<Full<Bytes>>,
        body_bytes_max: usize,
        within: Duration,
        closes: &ResponseTest<'_>,
    ) -> Result<Answer, CallError> {
        let until = Instant::now() + within;
        let place = timeout_at(until, self.places.acquire()).await;
        let Ok(_place) = place else {
            return Err(CallError::Busy);
        };
        let mut may_be_sent = false;
        let answered = {
            let exchange = pin!(self.exchange(request, body_bytes_max, closes, &mut may_be_sent));
            timeout_at(until, exchange).await
        };
        match answered {
            Ok(answer) => answer,
            Err(_) if may_be_sent => Err(CallError::NoAnswer("no answer in time".into())),
            Err(_) => Err(CallError::NotSent("no connection in time".into())),
        }
    }

    async fn exchange(
        &self,
        mut request: Request<Full<Bytes>>,
        body_bytes_max: usize,
        closes: &ResponseTest<'_>,
        may_be_sent: &mut bool,
    ) -> Result<Answer, CallError> {
        let proxy = self.pool.connector.proxy.as_ref();
        let forwarder = proxy.filter(|_| self.address().scheme_str() != Some("https"));
        if let Some(proxy) = forwarder {
            proxy.address_request(&mut request, self.address(), &self.credentials);
        }
        let credentials = self.credentials.known();
        let (connection, answer) = self.pool.send(request, may_be_sent).await?;
        let (parts, body) = answer.into_parts();
        if let Some(proxy) = proxy {
            proxy.check_response(parts.status, &parts.headers, forwarder.is_none())?;
        }
        let (body, is_whole) = read(body, body_bytes_max).await?;
        let is_kept = forwarder.is_none() || OutboundProxy::keeps_connection(&parts.headers);
        if is_whole && is_kept && !closes(parts.status, &parts.headers) {
            self.pool.give_back(connection);
        }
        let (status, headers) = (parts.status, parts.headers);
        let (body, is_whole, fault) = match decompressed(&headers, body.clone(), body_bytes_max) {
            Ok((body, is_all)) => (body, is_whole && is_all, None),
            // What is cut off here cannot be decompressed to its end.
            Err(fault) => (body, is_whole, is_whole.then_some(fault)),
        };
        if let Some(proxy) = forwarder {
            proxy.check_unmarked_response(status, &headers, &body)?;
        }
        Ok(Answer { status, headers, body, is_whole, fault, credentials })
    }
}

/// A test of a response's status and headers.
type ResponseTest<'a> = dyn Fn(StatusCode, &HeaderMap) -> bool + Sync + 'a;

/// A body, and whether that is all of it: what is beyond the bound is not read.
async fn read(mut body: Incoming, bytes_max: usize) -> Result<(Bytes, bool), CallError> {
    let mut read = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let broke_off = |error| CallError::NoAnswer(format!("the answer broke off: {error}"));
        let Ok(data) = frame.map_err(broke_off)?.into_data() else { continue };
        let room = bytes_max - read.len();
        read.extend_from_slice(&data[..room.min(data.len())]);
        if data.len() > room {
            return Ok((read.freeze(), false));
        }
    }
    Ok((read.freeze(), true))
}

fn bearer(token: &str) -> Result<HeaderValue, String> {
    let value = HeaderValue::try_from(format!("Bearer {token}").into_bytes());
    let mut value = value
        .map_err(|_| "the token contains characters that are not allowed in a header".to_owned())?;
    value.set_sensitive(true);
    Ok(value)
}
