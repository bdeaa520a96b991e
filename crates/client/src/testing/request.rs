//! A call as a service receives it, and a client that sends it over HTTP.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{
    HeaderMap,
    header::{AUTHORIZATION, HeaderName, HeaderValue, RETRY_AFTER},
};
use serde_json::Value;

use crate::{
    Error,
    barrier::{ANSWER_BYTES_MAX, CallKind},
    connection::{
        http::{
            carrier::{Pool, pool},
            chain, seconds,
            token::bearer,
        },
        link::{address, connector},
    },
    signature::sign,
    wire::Call,
};

const WITHIN: Duration = Duration::from_secs(10);

/// A call of a branch, as Handfast makes it.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// The resource's name.
    pub resource: String,
    /// The gid of the transaction.
    pub gid: String,
    /// The id of the branch.
    pub branch: String,
    /// The kind of the call.
    pub kind: CallKind,
    /// The number of the attempt, from 1.
    pub attempt: u32,
    /// The method, such as `POST`.
    pub method: String,
    /// The path. It starts with `/`.
    pub path: String,
    /// The headers of the call itself. [`headers`](Self::headers) adds those of Handfast.
    pub headers: BTreeMap<String, String>,
    /// The body, as JSON.
    pub body: Option<Value>,
}

/// The answer of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The HTTP status.
    pub status: u16,
    /// The body as JSON: null if it is empty, and a string if it is not JSON.
    pub body: Value,
    /// The time in `Retry-After`, if the answer has one.
    pub retry_after: Option<Duration>,
}

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// The call did not arrive.
    NotSent(String),
    /// The call may have arrived.
    Lost(String),
}

impl std::fmt::Display for Unanswered {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Self::NotSent(why) | Self::Lost(why)) = self;
        f.write_str(why)
    }
}

impl Answer {
    /// An answer with this status and body.
    pub fn new(status: u16, body: impl Into<Value>) -> Self {
        Self { status, body: body.into(), retry_after: None }
    }
}

impl Request {
    /// All headers, as [`barrier::Call::from_headers`](crate::barrier::Call::from_headers) reads
    /// them.
    ///
    /// # Errors
    /// A header of the call itself cannot be sent.
    pub fn headers(&self) -> Result<HeaderMap, String> {
        let kind = self.kind.name();
        let (attempt, key) = (self.attempt.to_string(), format!("{}/{kind}", self.branch));
        let ours = [
            ("handfast-transaction", self.gid.as_str()),
            ("handfast-branch", &self.branch),
            ("handfast-call", kind),
            ("handfast-attempt", &attempt),
            ("idempotency-key", &key),
        ];
        sendable(texts(&self.headers).chain(ours))
    }
}

fn texts(headers: &BTreeMap<String, String>) -> impl Iterator<Item = (&str, &str)> {
    headers.iter().map(|(name, value)| (name.as_str(), value.as_str()))
}

/// Later headers replace earlier ones of the same name.
fn sendable<'h>(texts: impl Iterator<Item = (&'h str, &'h str)>) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (name, value) in texts {
        match (HeaderName::try_from(name), HeaderValue::from_bytes(value.as_bytes())) {
            (Ok(name), Ok(value)) => headers.insert(name, value),
            _ => return Err(format!("the header `{name}` cannot be sent")),
        };
    }
    Ok(headers)
}

/// A client for services, over HTTP.
pub struct Services {
    pool: Pool,
    bases: BTreeMap<String, String>,
    /// Marked sensitive, so that it is not printed.
    authorization: Option<HeaderValue>,
    secret: Option<Vec<u8>>,
    within: Duration,
}

crate::debug::by_name!(Services);

impl Services {
    /// A client without services. Add them with [`at`](Self::at).
    ///
    /// # Errors
    /// TLS cannot be set up.
    pub fn new() -> Result<Self, Error> {
        let (bases, authorization, within) = (BTreeMap::new(), None, WITHIN);
        Ok(Self { pool: pool(connector(None)?), bases, authorization, secret: None, within })
    }

    /// Sets the address of a resource's service, such as `http://host:port/base`.
    ///
    /// # Errors
    /// The address is not valid.
    pub fn at(mut self, name: &str, url: &str) -> Result<Self, Error> {
        self.bases.insert(name.into(), address(url)?);
        Ok(self)
    }

    /// Sets the bearer token for all services.
    ///
    /// # Errors
    /// The token cannot be sent.
    pub fn token(mut self, token: &str) -> Result<Self, Error> {
        self.authorization = Some(bearer(token)?);
        Ok(self)
    }

    /// Signs each [`call`](Self::call) with this secret, as a node does.
    pub fn signing_secret(mut self, secret: impl Into<Vec<u8>>) -> Self {
        self.secret = Some(secret.into());
        self
    }

    /// The maximum time for one call. Default 10 s.
    pub fn within(mut self, within: Duration) -> Self {
        self.within = within;
        self
    }

    /// Sends a call to its service.
    ///
    /// # Errors
    /// There was no answer, or it is longer than 64 KiB.
    pub async fn call(&self, request: Request) -> Result<Answer, Unanswered> {
        let Request { resource, method, path, body, .. } = &request;
        let headers = request.headers().map_err(Unanswered::NotSent)?;
        self.send(resource, method, path, body.as_ref(), headers, self.secret.as_deref()).await
    }

    /// Sends a `GET` to a service, without the headers of a branch.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn look(&self, resource: &str, path: &str) -> Result<Answer, Unanswered> {
        self.send(resource, "GET", path, None, HeaderMap::new(), None).await
    }

    /// Sends a request to a service as it is, without the headers of a branch.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn request(&self, resource: &str, request: &Call) -> Result<Answer, Unanswered> {
        let (method, path) = request.call.trim().split_once(' ').unwrap_or_default();
        let headers = sendable(texts(&request.headers)).map_err(Unanswered::NotSent)?;
        self.send(resource, method, path.trim(), request.body.as_ref(), headers, None).await
    }

    async fn send(
        &self,
        resource: &str,
        method: &str,
        path: &str,
        body: Option<&Value>,
        headers: HeaderMap,
        secret: Option<&[u8]>,
    ) -> Result<Answer, Unanswered> {
        let base = self.bases.get(resource);
        let nowhere = || Unanswered::NotSent(format!("no address is given for `{resource}`"));
        let base = base.ok_or_else(nowhere)?;
        let mut request = hyper::Request::builder().method(method).uri(format!("{base}{path}"));
        if let Some(own) = request.headers_mut() {
            own.extend(headers);
            if let Some(value) = &self.authorization {
                own.insert(AUTHORIZATION, value.clone());
            }
            if body.is_some() {
                let json = HeaderValue::from_static("application/json");
                own.insert(hyper::header::CONTENT_TYPE, json);
            }
        }
        let bytes = body.map_or_else(Bytes::new, |body| body.to_string().into());
        let request = request.body(Full::new(bytes.clone()));
        let mut request = request.map_err(|e| Unanswered::NotSent(e.to_string()))?;
        if let Some(secret) = secret {
            sign(secret, &mut request, &bytes).map_err(|e| Unanswered::NotSent(e.to_string()))?;
        }
        let exchange = async {
            let answer = self.pool.request(request).await.map_err(|e| match e.is_connect() {
                true => Unanswered::NotSent(chain(&e)),
                false => Unanswered::Lost(chain(&e)),
            })?;
            let status = answer.status().as_u16();
            let retry_after = seconds(answer.headers().get(RETRY_AFTER));
            let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX);
            let body = body.collect().await.map_err(|e| Unanswered::Lost(e.to_string()))?;
            let body = body.to_bytes();
            Ok(Answer { status, retry_after, body: read(&body) })
        };
        let late = format!("no answer within {} ms", self.within.as_millis());
        let late = |_| Err(Unanswered::Lost(late));
        tokio::time::timeout(self.within, exchange).await.unwrap_or_else(late)
    }
}

fn read(body: &[u8]) -> Value {
    match body {
        [] => Value::Null,
        _ => serde_json::from_slice(body)
            .unwrap_or_else(|_| String::from_utf8_lossy(body).into_owned().into()),
    }
}
