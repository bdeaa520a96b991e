//! What the clients of nodes and shards share: the connection, the timeout and the meaning of
//! answers.

use std::{path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use handfast_input::Limit;
use hyper::{HeaderMap, Method, header::HeaderValue};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::connect::HttpConnector;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use serde::de::DeserializeOwned;

use super::http::{
    ATTEMPT_LEAST, Answer, Ask, Call, Carrier, Connector, Fault, Transport, UNKNOWN,
};
use crate::{
    Error, Handfast, Shard,
    edition::{self, EDITION},
    transactions::strings::{Strings, untagged},
    wire::Labels,
};

const TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// For a client that fails fast. It ends before a silent address is given up, which would leave
/// open whether the request was sent.
const FAST_CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
const ATTEMPT_MOST: Duration = Duration::from_secs(10);
/// Stands for the address of a node in this process. The name is never looked up.
const IN_PROCESS: &str = "http://in-process.invalid";
const NO_USER: &str = "an address holds no user or password; use a token";

/// Settings of a client.
#[must_use]
pub struct Builder {
    url: String,
    /// Takes the place of the network.
    service: Option<Carrier>,
    token: Option<String>,
    token_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    timeout: Duration,
    edition: u16,
    has_literal_strings: bool,
    starts_without_node: bool,
    fails_fast: bool,
}

crate::debug::by_name!(Builder, timeout);

impl Builder {
    pub(crate) fn new(url: &str) -> Self {
        let (token, token_file, ca_file) = Default::default();
        Self {
            url: url.into(),
            service: None,
            token,
            token_file,
            ca_file,
            timeout: TIMEOUT,
            edition: EDITION,
            has_literal_strings: true,
            starts_without_node: true,
            fails_fast: false,
        }
    }

    pub(crate) fn in_process(service: Carrier) -> Self {
        Self { service: Some(service), ..Self::new(IN_PROCESS) }
    }

    /// Has no effect: the only edition is 2027, which is the default. Any other is refused.
    pub fn edition(mut self, year: u16) -> Self {
        self.edition = year;
        self
    }

    /// The bearer token, if the node requires one.
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// A file with the bearer token. It is read for each request, so the token may be replaced, as
    /// that of a Kubernetes service account is.
    pub fn token_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.token_file = Some(file.into());
        self
    }

    /// A PEM file with the certificate authorities to trust, instead of the public ones.
    pub fn ca_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca_file = Some(file.into());
        self
    }

    /// How long a call is retried while the node is down, busy or silent. For a transaction, its
    /// own timeout is added. Default 10 s; zero means one attempt at each address.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Whether plain strings in transactions arrive unchanged, so that `{{` in a user's text is
    /// safe. Only the results of [`template()`](crate::template()) are templates then. Default
    /// true; with false, the node reads `{{` in any call, message or event as a template.
    pub fn literal_strings(mut self, are_literal: bool) -> Self {
        self.has_literal_strings = are_literal;
        self
    }

    /// Whether `start` of a worker of sagas succeeds while the node is down. The worker then
    /// connects and stores its sagas in the background. Default true.
    pub fn start_without_node(mut self, starts: bool) -> Self {
        self.starts_without_node = starts;
        self
    }

    /// Whether calls fail at once with [`Error::Unreachable`] while the node is known to be down,
    /// which means that the last attempt at every address has failed to connect. One call a second
    /// is let through, to find out whether the node is back. Default false.
    ///
    /// Commits, aborts, workers and calls that may have reached the node keep their retries.
    pub fn fail_fast(mut self, fails_fast: bool) -> Self {
        self.fails_fast = fails_fast;
        self
    }

    /// Creates the client. It does not connect, so the node may be down.
    ///
    /// # Errors
    /// The address, token or CA file cannot be used, or the edition is unknown.
    pub fn build(self) -> Result<Handfast, Error> {
        self.link().map(Handfast::new)
    }

    /// Creates a client for a shard. It does not connect either.
    ///
    /// # Errors
    /// As [`build`](Self::build), or there are several addresses.
    pub fn build_shard(self) -> Result<Shard, Error> {
        if addresses(&self.url)?.len() > 1 {
            return Err(Error::Setup("a shard has one address".into()));
        }
        self.link().map(Shard::new)
    }

    fn link(self) -> Result<Link, Error> {
        edition::check(self.edition).map_err(Error::Setup)?;
        let strings = Strings { are_literal: self.has_literal_strings };
        let bases = addresses(&self.url)?;
        let token = crate::connection::http::Token::new(self.token, self.token_file)?;
        let carrier = match self.service {
            Some(service) => service,
            None if self.fails_fast => {
                Carrier::network(connector_within(self.ca_file, FAST_CONNECT_TIMEOUT)?)
            }
            None => Carrier::network(connector(self.ca_file)?),
        };
        Ok(Link {
            transport: Transport::new(carrier, bases, token, self.fails_fast),
            timeout: self.timeout,
            headers: HeaderMap::new(),
            reason: None,
            strings,
            labels: Labels::new(),
            starts_without_node: self.starts_without_node,
            keeps_retries: false,
        })
    }
}

/// Checks a list of addresses with commas between them.
fn addresses(list: &str) -> Result<Vec<String>, Error> {
    // A comma in the path of the only address is a part of that path.
    let after_host = list.split_once("://").and_then(|(_, rest)| rest.split_once('/'));
    if after_host.is_some_and(|(host, path)| !host.contains(',') && !path.contains("://")) {
        return Ok(vec![address(list)?]);
    }
    // Before any part is quoted in an error: a password may hold a comma.
    if list.contains('@') {
        return Err(Error::Setup(NO_USER.into()));
    }
    list.split(',').map(|url| address(url.trim())).collect()
}

/// Checks the address, and removes slashes at its end.
pub(crate) fn address(url: &str) -> Result<String, Error> {
    let base = url.trim_end_matches('/').to_owned();
    let uri: hyper::Uri = base.parse().map_err(|e| Error::Setup(format!("`{base}`: {e}")))?;
    if uri.authority().is_some_and(|authority| authority.as_str().contains('@')) {
        return Err(Error::Setup(NO_USER.into()));
    }
    if !matches!(uri.scheme_str(), Some("http" | "https")) || uri.query().is_some() {
        return Err(Error::Setup(format!("`{base}`: use http://host:port or https://host")));
    }
    Ok(base)
}

/// The connection to a node or shard, over HTTP.
#[derive(Clone)]
pub(crate) struct Link {
    pub transport: Arc<Transport>,
    pub timeout: Duration,
    /// The trace context, and in a called service its ticket.
    pub headers: HeaderMap,
    pub reason: Option<HeaderValue>,
    pub strings: Strings,
    /// The labels of the transactions that are begun.
    pub labels: Labels,
    #[cfg_attr(not(feature = "worker"), allow(dead_code))]
    pub starts_without_node: bool,
    /// Whether its calls are exempt from [`Builder::fail_fast`].
    pub keeps_retries: bool,
}

impl Link {
    /// The same link for calls that must not fail fast, because they finish work that has begun.
    pub fn with_retries(&self) -> Self {
        Self { keeps_retries: true, ..self.clone() }
    }

    pub async fn read<T: DeserializeOwned>(&self, path: String) -> Result<T, Error> {
        self.parsed(self.call(Method::GET, path, None, self.timeout).await)
    }

    /// Checks that `path` is answered with success. Makes one attempt at each address.
    pub async fn probe(&self, path: &str) -> Result<(), Error> {
        let call = self.call(Method::GET, path.into(), None, Duration::ZERO).await;
        self.done(call)
    }

    /// Succeeds if the status does, whatever the body says.
    pub fn done(&self, call: Call) -> Result<(), Error> {
        self.succeeded(call).map(drop)
    }

    pub async fn call(
        &self,
        method: Method,
        path: String,
        body: Option<Bytes>,
        patience: Duration,
    ) -> Call {
        self.send(Ask::new(method, path, body, self.attempt(), patience)).await
    }

    /// A call that could do something else the second time. It is repeated only while it is certain
    /// that no node has acted on it.
    pub async fn call_once(
        &self,
        method: Method,
        path: String,
        body: Option<Bytes>,
        patience: Duration,
    ) -> Call {
        self.send(Ask::new(method, path, body, self.attempt(), patience).once()).await
    }

    /// As [`Self::call_once`], but one attempt may take the whole timeout.
    pub async fn post_slow_once(&self, path: String, body: Bytes) -> Call {
        let attempt = self.timeout.max(self.attempt());
        self.send(Ask::new(Method::POST, path, Some(body), attempt, self.timeout).once()).await
    }

    /// A call for which the node itself needs up to `own` before it answers.
    pub async fn call_within(
        &self,
        method: Method,
        path: String,
        body: Option<Bytes>,
        own: Duration,
    ) -> Call {
        let attempt = own.saturating_add(self.attempt());
        let patience = own.saturating_add(self.timeout);
        self.send(Ask::new(method, path, body, attempt, patience)).await
    }

    async fn send(&self, ask: Ask) -> Call {
        let ask = ask.with_headers(self.headers.clone()).because(self.reason.clone());
        self.transport.call(&ask.keeping_retries(self.keeps_retries)).await
    }

    /// The maximum time for one attempt of a request that is answered at once.
    pub fn attempt(&self) -> Duration {
        self.timeout.clamp(ATTEMPT_LEAST, ATTEMPT_MOST)
    }

    /// The addresses, for errors.
    pub fn url(&self) -> String {
        self.transport.addresses.list()
    }

    /// Whether the error is that of a node in this process that has ended. It does not come back.
    pub fn is_closed(&self, error: &Error) -> bool {
        matches!(error, Error::Unreachable { .. }) && !self.transport.carrier.can_reconnect()
    }

    /// Whether the error means that the node is down, busy or failing, and may come back.
    pub fn is_node_away(&self, error: &Error) -> bool {
        let is_silent = matches!(error, Error::Unreachable { .. } | Error::NoAnswer { .. });
        let is_failing =
            matches!(error, Error::Busy(_) | Error::Broken(_) | Error::NotHandfast { .. });
        (is_silent || is_failing) && !self.is_closed(error)
    }

    pub fn parsed<T: DeserializeOwned>(&self, call: Call) -> Result<T, Error> {
        self.parse_body(&self.succeeded(call)?.body)
    }

    fn parse_body<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T, Error> {
        handfast_wire::from_node(body)
            .map_err(|e| Error::NotHandfast { url: self.url(), why: e.to_string() })
    }

    fn succeeded(&self, call: Call) -> Result<Answer, Error> {
        let answer = call.last.map_err(|fault| match fault {
            Fault::NotSent(why) if !call.may_have_arrived => {
                Error::Unreachable { url: self.url(), why }
            }
            Fault::NotSent(why) | Fault::Lost(why) => Error::NoAnswer { url: self.url(), why },
        })?;
        if let 200..300 = answer.status {
            return Ok(answer);
        }
        Err(match self.error(&answer, answer.status) {
            // That nothing has happened is true only of the last attempt.
            error @ Error::Busy(_) if call.may_have_arrived && !call.is_read => {
                Error::NoAnswer { url: self.url(), why: error.to_string() }
            }
            error => error,
        })
    }

    pub fn error(&self, answer: &Answer, status: u16) -> Error {
        match answer.problem() {
            Some(problem) if problem.code == UNKNOWN => {
                Error::NoAnswer { url: self.url(), why: problem.detail }
            }
            Some(problem) => Error::of(problem, status),
            None => Error::NotHandfast { url: self.url(), why: format!("HTTP status {status}") },
        }
    }
}

/// Connects to any host.
pub(crate) fn connector(ca_file: Option<PathBuf>) -> Result<Connector, Error> {
    connector_within(ca_file, CONNECT_TIMEOUT)
}

fn connector_within(ca_file: Option<PathBuf>, timeout: Duration) -> Result<Connector, Error> {
    let tls = tls(ca_file)?;
    let mut http = HttpConnector::new();
    http.set_connect_timeout(Some(timeout));
    http.set_nodelay(true);
    http.enforce_http(false);
    Ok(tls.https_or_http().enable_http1().wrap_connector(http))
}

type Tls = HttpsConnectorBuilder<hyper_rustls::builderstates::WantsSchemes>;

fn tls(ca_file: Option<PathBuf>) -> Result<Tls, Error> {
    #[allow(deprecated, reason = "ring lacks only post-quantum algorithms")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let odd = |e: rustls::Error| Error::Setup(e.to_string());
    let builder = HttpsConnectorBuilder::new();
    let Some(file) = ca_file else {
        return builder.with_provider_and_webpki_roots(provider).map_err(odd);
    };
    let odd_file = |e: String| Error::Setup(format!("CA file {}: {e}", file.display()));
    let mut roots = rustls::RootCertStore::empty();
    let pem = Limit::CERTIFICATES.read_file(&file).map_err(|e| odd_file(e.to_string()))?;
    for certificate in CertificateDer::pem_slice_iter(&pem) {
        let certificate = certificate.map_err(|e| odd_file(e.to_string()))?;
        roots.add(certificate).map_err(|e| odd_file(e.to_string()))?;
    }
    if roots.is_empty() {
        return Err(odd_file("it holds no certificate".into()));
    }
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(odd)?;
    Ok(builder.with_tls_config(config.with_root_certificates(roots).with_no_client_auth()))
}

pub(crate) fn json<T: serde::Serialize>(value: &T) -> Bytes {
    untagged(serde_json::to_string(value).expect("wire types have string keys only")).into()
}

/// The query of an address, with a `?` before it unless it is empty.
pub(crate) fn query<'v>(fields: impl IntoIterator<Item = (&'v str, Option<&'v str>)>) -> String {
    let mut query = String::new();
    for (name, value) in fields {
        if let Some(value) = value {
            let mark = if query.is_empty() { '?' } else { '&' };
            query.push_str(&format!("{mark}{name}={}", escape(value)));
        }
    }
    query
}

/// Percent-encodes every character that has a meaning in a path or a query.
pub(crate) fn escape(text: &str) -> String {
    const MEANINGFUL: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b':');
    utf8_percent_encode(text, MEANINGFUL).to_string()
}
