//! Sends a batch of spans to an OpenTelemetry collector, as OTLP over HTTP, and says whether a
//! failure is worth a retry. The task in `spans/export.rs` calls it.
//!
//! This is not built on the `opentelemetry` crates. Their tracer is for spans that begin and end in
//! one process, while ours have computed ids and outlive it; what is left to use is an encoder for
//! one message. For that they bring nine crates, and their client turns on HTTP/2 in `hyper`.

mod encode;

use std::time::Duration;

use handfast_node_base::config::Traces;
use handfast_participants::http::Caller;
use http::{HeaderMap, HeaderValue, Method, header};

pub(crate) use self::encode::{Ids, Kind, Span};

/// Most bytes that are read of an answer.
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// The longest wait that a collector can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// The receiver of spans.
pub(crate) struct Collector {
    caller: Caller,
    path: String,
    headers: HeaderMap,
    timeout: Duration,
    /// The attributes of the node, encoded.
    resource: Vec<u8>,
}

/// Why the collector did not take a batch of spans.
pub(crate) struct SendFailure {
    /// The cause. It has nothing of the answer's body, which may repeat a secret.
    pub(crate) cause: String,
    /// The least wait before another try; `None` if that would not help.
    pub(crate) retry_after: Option<Duration>,
}

impl Collector {
    /// Makes no connection yet. `defaults` are attributes of the node that the settings override.
    pub(crate) fn new(traces: &Traces, defaults: &[(&str, &str)]) -> Result<Self, String> {
        let (caller, path, mut headers) =
            traces.collector().map_err(|(key, why)| format!("`{key}`: {why}"))?;
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        let agent = HeaderValue::from_static(concat!("handfast/", env!("CARGO_PKG_VERSION")));
        headers.entry(header::USER_AGENT).or_insert(agent);
        let given = traces.attributes.iter().map(|(key, value)| (&**key, &**value));
        let defaults = defaults.iter().filter(|(key, _)| !traces.attributes.contains_key(*key));
        let resource = encode::resource(given.chain(defaults.copied()));
        Ok(Self { caller, path, headers, timeout: traces.timeout, resource })
    }

    /// Sends spans once. Returns how many of them the collector has rejected.
    pub(crate) async fn send(&self, spans: &[Span]) -> Result<u64, SendFailure> {
        let body = encode::request(&self.resource, spans);
        let request = self.caller.request(Method::POST, &self.path, self.headers.clone(), body);
        let request = request.map_err(|cause| SendFailure { cause, retry_after: None })?;
        let answer = self.caller.send(request, ANSWER_BYTES_MAX, self.timeout).await;
        let answer = answer.map_err(|error| SendFailure {
            cause: error.to_string(),
            retry_after: Some(Duration::ZERO),
        })?;
        if answer.status.is_success() {
            return Ok(encode::rejected(&answer.body).unwrap_or(0));
        }
        let asked = answer.headers.get(header::RETRY_AFTER);
        let asked = asked.and_then(|it| it.to_str().ok()?.parse().ok()).map(Duration::from_secs);
        let is_passing = matches!(answer.status.as_u16(), 429 | 502..=504);
        Err(SendFailure {
            cause: format!("it answered {}", answer.status),
            retry_after: is_passing.then(|| asked.unwrap_or_default().min(RETRY_AFTER_MAX)),
        })
    }

    pub(crate) async fn close(&self) {
        self.caller.close().await;
    }
}
