//! One call: it is attempted until there is an answer, and repeated only where that is safe.
//!
//! Every request of this client can be repeated: reads change nothing, a transaction has a gid, and
//! a repeated command has no further effect. But a call must never forget that an earlier attempt
//! *may have arrived*: see [`Call::may_have_arrived`].

use std::{error::Error as _, fmt::Write as _, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Method, Request, header};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use tokio::time::Instant;

use crate::wire::Problem;

pub(crate) const ANSWER_BYTES_MAX: usize = 8 << 20;
const ATTEMPTS_MAX: u32 = 64;
const FIRST_WAIT: Duration = Duration::from_millis(50);
const LONGEST_WAIT: Duration = Duration::from_secs(1);

/// A pool of connections, which are reused.
pub(crate) type Pool = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// A connection pool to one node.
pub(crate) struct Transport {
    pub client: Pool,
    /// The address of the node, without a slash at the end.
    pub base: String,
    /// Marked as sensitive, so that it is not printed.
    pub authorization: Option<header::HeaderValue>,
}

/// A request.
pub(crate) struct Ask {
    pub method: Method,
    pub path: String,
    pub body: Option<Bytes>,
    /// The maximum time for one attempt.
    pub attempt: Duration,
    /// The maximum time for all attempts, including the waits between them.
    pub patience: Duration,
}

/// The result of a call.
pub(crate) struct Call {
    /// The result of the last attempt.
    pub last: Result<Answer, Fault>,
    /// Whether an attempt may have reached the node without an answer coming back.
    pub may_have_arrived: bool,
}

/// A complete HTTP answer.
pub(crate) struct Answer {
    pub status: u16,
    pub retry_after: Option<Duration>,
    pub body: Bytes,
}

/// Why an attempt has no answer.
pub(crate) enum Fault {
    /// The request certainly did not leave this process.
    NotSent(String),
    /// The request may have arrived.
    Lost(String),
}

/// Whether the last result allows another attempt. The time limit is checked elsewhere.
enum Next {
    Enough,
    /// Nothing has happened: try again, after this time if the node asks for it.
    Again(Option<Duration>),
    /// The request may have arrived: try again.
    AgainLost,
}

impl Transport {
    pub async fn call(&self, ask: &Ask) -> Call {
        let deadline = Instant::now() + ask.patience;
        let mut may_have_arrived = false;
        let mut wait = FIRST_WAIT;
        for attempt in 1.. {
            let left = deadline.saturating_duration_since(Instant::now());
            // The first attempt always gets its full time: `patience` of zero means no retries.
            let within = if attempt == 1 { ask.attempt } else { ask.attempt.min(left) };
            let last = self.attempt(ask, within).await;
            let pause = match next(&ask.method, &last) {
                Next::Enough => return Call { last, may_have_arrived },
                Next::Again(asked) => asked.unwrap_or_else(|| jitter(wait)),
                Next::AgainLost => {
                    may_have_arrived = true;
                    jitter(wait)
                }
            };
            if attempt >= ATTEMPTS_MAX || Instant::now() + pause >= deadline {
                return Call { last, may_have_arrived };
            }
            tokio::time::sleep(pause).await;
            // If this task wakes up too late, another attempt would have no time. Its timeout would
            // only replace the result of the last one.
            if Instant::now() >= deadline {
                return Call { last, may_have_arrived };
            }
            wait = (wait * 2).min(LONGEST_WAIT);
        }
        unreachable!("the loop ends by returning");
    }

    async fn attempt(&self, ask: &Ask, within: Duration) -> Result<Answer, Fault> {
        let request = self.request(ask).map_err(|e| Fault::NotSent(e.to_string()))?;
        let exchange = async {
            let answer = self.client.request(request).await.map_err(|e| {
                let why = chain(&e);
                if e.is_connect() { Fault::NotSent(why) } else { Fault::Lost(why) }
            })?;
            let status = answer.status().as_u16();
            let retry_after = seconds(answer.headers().get(header::RETRY_AFTER));
            let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX);
            let body = body.collect().await.map_err(|e| Fault::Lost(e.to_string()))?.to_bytes();
            Ok(Answer { status, retry_after, body })
        };
        match tokio::time::timeout(within, exchange).await {
            Ok(result) => result,
            Err(_) => Err(Fault::Lost(format!("no answer within {} ms", within.as_millis()))),
        }
    }

    pub fn request(&self, ask: &Ask) -> Result<Request<Full<Bytes>>, hyper::http::Error> {
        let uri = format!("{}{}", self.base, ask.path);
        let mut request = Request::builder().method(ask.method.clone()).uri(uri);
        if let Some(value) = &self.authorization {
            request = request.header(header::AUTHORIZATION, value);
        }
        if ask.body.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        request.body(Full::new(ask.body.clone().unwrap_or_default()))
    }
}

impl Answer {
    /// The problem in the body; `None` if the answer is not from a node.
    pub fn problem(&self) -> Option<Problem> {
        serde_json::from_slice(&self.body).ok()
    }
}

fn next(method: &Method, last: &Result<Answer, Fault>) -> Next {
    match last {
        Err(Fault::NotSent(_)) => Next::Again(None),
        Err(Fault::Lost(_)) => Next::AgainLost,
        // Only a node's own answer proves that nothing happened. A 503 of a proxy does not.
        Ok(answer) if matches!(answer.status, 429 | 503) && answer.problem().is_some() => {
            Next::Again(answer.retry_after)
        }
        Ok(answer) if answer.status == 500 && is_final(method, answer) => Next::Enough,
        Ok(answer) if answer.status == 408 || answer.status >= 500 => Next::AgainLost,
        Ok(_) => Next::Enough,
    }
}

/// Whether a failure of the node has changed nothing, and would only come again.
fn is_final(method: &Method, answer: &Answer) -> bool {
    answer.problem().is_some_and(|problem| match &*problem.code {
        "events_unreadable" => true,
        // The node stops, and can answer after its next start.
        "not_written" => false,
        _ => method == Method::GET && !problem.retryable,
    })
}

pub(crate) fn seconds(value: Option<&header::HeaderValue>) -> Option<Duration> {
    Some(Duration::from_secs(value?.to_str().ok()?.trim().parse().ok()?))
}

/// A random time between half of `wait` and all of it, so that callers that failed together do not
/// return together.
pub(crate) fn jitter(wait: Duration) -> Duration {
    let chance = uuid::Uuid::now_v7().as_u128() as u32 % 1000;
    wait / 2 + wait * chance / 2000
}

pub(crate) fn chain(error: &hyper_util::client::legacy::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            let _ = write!(text, ": {cause_text}");
        }
        source = cause.source();
    }
    // This is how TLS reports an answer that is not TLS.
    let no_tls = rustls::Error::from(rustls::InvalidMessage::InvalidContentType).to_string();
    match text.contains(&no_tls) {
        true => "nobody speaks TLS there: use `http://`".into(),
        false => text,
    }
}
