//! One call: it is attempted until there is an answer, and repeated only where that is safe.
//!
//! Most requests of this client can be repeated: reads change nothing, a transaction has a gid, an
//! event has an id, and a repeated command has no further effect. The others are marked with
//! [`Ask::once`]. A call must never forget that an earlier attempt *may have arrived*, at whichever
//! address: see [`Call::may_have_arrived`].

mod addresses;
pub(crate) mod carrier;
pub(crate) mod token;

use std::{error::Error as _, fmt::Write as _, sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::{HeaderMap, Method, Request, Response, header};

use self::addresses::Addresses;
pub use self::carrier::ServiceError;
pub(crate) use self::{
    carrier::{Body, Carrier, Connector},
    token::Token,
};
use super::backoff::Backoff;
use crate::{session::lease::Leases, wire::Problem};

const USER_AGENT: &str = concat!("handfast-rust/", env!("CARGO_PKG_VERSION"));
pub(crate) const ANSWER_BYTES_MAX: usize = 8 << 20;
/// The one code of status 503 with which a node says that it works.
pub(crate) const BUSY: &str = "busy";
/// The code with which a standby says that the owner's answer is lost.
pub(crate) const UNKNOWN: &str = "unknown";
/// The code of status 503 with which a node says that it has tried for as long as it was allowed.
const NO_SNAPSHOT: &str = "no_snapshot";
/// A round is one attempt at each address, or at one that is busy.
const ROUNDS_MAX: u32 = 64;
const FIRST_WAIT: Duration = Duration::from_millis(50);
const LONGEST_WAIT: Duration = Duration::from_secs(1);
/// A last attempt with less time would turn a certain refusal into an unknown result.
pub(crate) const ATTEMPT_LEAST: Duration = Duration::from_secs(1);
const KNOWN_DOWN: &str = "the last attempt failed to connect, and the client has `fail_fast`";

/// The way to one node, at one of its addresses.
pub(crate) struct Transport {
    pub carrier: Carrier,
    pub addresses: Addresses,
    token: Option<Arc<Token>>,
    /// How the token's gids must begin; empty until the node has refused one.
    pub gid_prefix: parking_lot::Mutex<String>,
    pub leases: Leases,
    /// See [`Builder::fail_fast`](crate::Builder::fail_fast).
    fails_fast: bool,
}

/// A request.
pub(crate) struct Ask {
    method: Method,
    path: String,
    body: Option<Bytes>,
    /// The maximum time for one attempt.
    attempt: Duration,
    /// The time in which attempts may begin. Zero means one round.
    patience: Duration,
    is_repeatable: bool,
    /// Whether it is attempted and repeated even while the node is known to be down.
    keeps_retries: bool,
    headers: HeaderMap,
    reason: Option<header::HeaderValue>,
}

impl Ask {
    pub fn new(
        method: Method,
        path: String,
        body: Option<Bytes>,
        attempt: Duration,
        patience: Duration,
    ) -> Self {
        Self {
            method,
            path,
            body,
            attempt,
            patience,
            is_repeatable: true,
            keeps_retries: false,
            headers: HeaderMap::new(),
            reason: None,
        }
    }

    pub fn with_headers(self, headers: HeaderMap) -> Self {
        Self { headers, ..self }
    }

    pub fn because(self, reason: Option<header::HeaderValue>) -> Self {
        Self { reason, ..self }
    }

    pub fn keeping_retries(self, keeps_retries: bool) -> Self {
        Self { keeps_retries, ..self }
    }

    /// Sends the request again only while it is certain that no node has acted on it.
    pub fn once(self) -> Self {
        Self { is_repeatable: false, ..self }
    }
}

/// The result of a call.
pub(crate) struct Call {
    /// The result of the last attempt.
    pub last: Result<Answer, Fault>,
    /// Whether an attempt may have reached a node without an answer coming back.
    pub may_have_arrived: bool,
    /// Whether the request changes nothing, even if it has arrived.
    pub is_read: bool,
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
    /// Nothing has happened, and the node works: try again there.
    Later,
    /// Nothing has happened, and the node is away or cannot act: try the next address.
    Elsewhere,
    /// The request may have arrived: try the next address.
    Lost,
}

impl Transport {
    pub fn new(
        carrier: Carrier,
        bases: Vec<String>,
        token: Option<Token>,
        fails_fast: bool,
    ) -> Arc<Self> {
        let (addresses, gid_prefix) = (Addresses::new(bases), parking_lot::Mutex::default());
        let token = token.map(Arc::new);
        let leases = Leases::default();
        Arc::new(Self { carrier, addresses, token, gid_prefix, leases, fails_fast })
    }

    /// The way to the same node for another runtime. A connection is a task of the runtime that has
    /// opened it, so a shared one would stand still whenever that runtime does. It is for a
    /// worker's polls, so it never fails fast.
    #[cfg(feature = "worker")]
    pub fn with_own_connections(&self) -> Arc<Self> {
        let carrier = match &self.carrier {
            Carrier::Network { connector, .. } => Carrier::network(connector.clone()),
            in_process => in_process.clone(),
        };
        let bases = (0..self.addresses.count()).map(|at| self.addresses.base(at).into());
        let addresses = Addresses::new(bases.collect());
        addresses.stay(self.addresses.current());
        let (token, gid_prefix) = (self.token.clone(), parking_lot::Mutex::default());
        let leases = Leases::default();
        Arc::new(Self { carrier, addresses, token, gid_prefix, leases, fails_fast: false })
    }

    /// Whether the client fails fast, and the node is known to be down.
    pub fn is_failing_fast(&self) -> bool {
        self.fails_fast && self.addresses.are_all_down()
    }

    pub async fn call(self: &Arc<Self>, ask: &Ask) -> Call {
        let is_read = ask.method == Method::GET;
        let fails_fast = || !ask.keeps_retries && self.is_failing_fast();
        if fails_fast() && !self.addresses.take_trial() {
            let last = Err(Fault::NotSent(KNOWN_DOWN.into()));
            return Call { last, may_have_arrived: false, is_read };
        }
        let mut backoff = Backoff::new(FIRST_WAIT, LONGEST_WAIT).within(ask.patience);
        let (mut at, mut within) = (self.addresses.current(), ask.attempt);
        let (mut may_have_arrived, mut rounds) = (false, 1);
        // What went wrong at the earlier addresses of this round.
        let mut failed = Vec::new();
        let last = loop {
            let exchange = self.unless_silent(at, self.exchange(at, ask, within)).await;
            let silent = || Err(Fault::Lost("the node does not even answer `/healthz`".into()));
            let last = exchange.unwrap_or_else(silent);
            let next = next(&ask.method, &last);
            may_have_arrived |= matches!(next, Next::Lost);
            let moves = matches!(next, Next::Elsewhere | Next::Lost);
            let tried = at;
            match moves {
                true => at = self.addresses.leave(at),
                false => self.addresses.stay(at),
            }
            let is_closed = matches!(last, Err(Fault::NotSent(_))) && !self.carrier.can_reconnect();
            if matches!(next, Next::Enough) || is_closed || may_have_arrived && !ask.is_repeatable {
                break last;
            }
            let is_round_over = !moves || failed.len() + 1 == self.addresses.count();
            // A standby does not know when another node will be back.
            let is_asked = matches!(next, Next::Later)
                || self.addresses.count() == 1 && !matches!(next, Next::Lost);
            let asked =
                last.as_ref().ok().and_then(|answer| answer.retry_after).filter(|_| is_asked);
            let pause = asked
                .unwrap_or_else(|| if is_round_over { backoff.pause() } else { Duration::ZERO });
            // After an attempt that may have arrived, only another one can tell the result.
            let is_last_round = rounds == ROUNDS_MAX || !may_have_arrived && fails_fast();
            if is_round_over && (is_last_round || !backoff.wait_for(pause).await) {
                break self.summed_up(failed, tried, last);
            }
            if !ask.patience.is_zero() {
                if backoff.left().is_zero() {
                    break self.summed_up(failed, tried, last);
                }
                within = ask.attempt.min(backoff.left().max(ATTEMPT_LEAST));
            }
            match is_round_over {
                true => (rounds, failed) = (rounds + 1, Vec::new()),
                false => failed.push(self.describe(tried, &last)),
            }
        };
        Call { last, may_have_arrived, is_read }
    }

    /// Lets the fault of the last address say what went wrong at the others, too.
    fn summed_up(
        &self,
        mut failed: Vec<String>,
        at: usize,
        mut last: Result<Answer, Fault>,
    ) -> Result<Answer, Fault> {
        if self.addresses.count() > 1 {
            failed.push(self.describe(at, &last));
            if let Err(Fault::NotSent(why) | Fault::Lost(why)) = &mut last {
                *why = failed.join("; ");
            }
        }
        last
    }

    fn describe(&self, at: usize, result: &Result<Answer, Fault>) -> String {
        let why = match result {
            Ok(answer) => answer
                .problem()
                .map_or_else(|| format!("HTTP status {}", answer.status), |p| p.title),
            Err(Fault::NotSent(why) | Fault::Lost(why)) => why.clone(),
        };
        format!("{}: {why}", self.addresses.base(at))
    }

    /// One attempt at one address.
    async fn exchange(&self, at: usize, ask: &Ask, within: Duration) -> Result<Answer, Fault> {
        let request = self.request(at, ask).map_err(Fault::NotSent)?;
        let exchange = async {
            let response = self.carrier.send(request).await;
            self.addresses.note_attempt(at, !matches!(response, Err(Fault::NotSent(_))));
            Answer::read(response?).await
        };
        let late = |_| Err(Fault::Lost(format!("no answer within {} ms", within.as_millis())));
        tokio::time::timeout(within, exchange).await.unwrap_or_else(late)
    }

    pub fn request(&self, at: usize, ask: &Ask) -> Result<Request<Bytes>, String> {
        let uri = format!("{}{}", self.addresses.base(at), ask.path);
        let mut request = Request::builder().method(ask.method.clone()).uri(uri);
        request = request.header(header::USER_AGENT, USER_AGENT);
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, token.header());
        }
        for (name, value) in &ask.headers {
            request = request.header(name, value);
        }
        if let Some(value) = &ask.reason {
            request = request.header(handfast_wire::header::REASON, value);
        }
        if ask.body.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        request.body(ask.body.clone().unwrap_or_default()).map_err(|e| e.to_string())
    }
}

impl Answer {
    pub async fn read(response: Response<Body>) -> Result<Self, Fault> {
        let status = response.status().as_u16();
        let retry_after = seconds(response.headers().get(header::RETRY_AFTER));
        let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await;
        let body = body.map_err(|e| Fault::Lost(e.to_string()))?.to_bytes();
        Ok(Self { status, retry_after, body })
    }

    /// The problem in the body; `None` if the answer is not from a node.
    pub fn problem(&self) -> Option<Problem> {
        serde_json::from_slice(&self.body).ok()
    }
}

fn next(method: &Method, last: &Result<Answer, Fault>) -> Next {
    let answer = match last {
        Ok(answer) => answer,
        Err(Fault::NotSent(_)) => return Next::Elsewhere,
        Err(Fault::Lost(_)) => return Next::Lost,
    };
    match answer.status {
        // Only a node's own answer proves that nothing happened. A 503 of a proxy does not.
        429 | 503 => match answer.problem() {
            Some(problem) if answer.status == 429 || problem.code == BUSY => Next::Later,
            Some(problem) if problem.code == NO_SNAPSHOT => Next::Enough,
            Some(_) => Next::Elsewhere,
            None if answer.status == 429 => Next::Enough,
            None => Next::Lost,
        },
        500 if is_final(method, answer) => Next::Enough,
        408 | 500.. => Next::Lost,
        _ => Next::Enough,
    }
}

/// Whether a failure of the node has changed nothing, and would only come again.
fn is_final(method: &Method, answer: &Answer) -> bool {
    answer.problem().is_some_and(|problem| match &*problem.code {
        "events_unreadable" => true,
        // The node stops, and can answer after its next start.
        "not_written" => false,
        UNKNOWN => false,
        _ => method == Method::GET && !problem.retryable,
    })
}

pub(crate) fn seconds(value: Option<&header::HeaderValue>) -> Option<Duration> {
    Some(Duration::from_secs(value?.to_str().ok()?.trim().parse().ok()?))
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
