//! The owner or a share at another node: sends requests there, and tells whether they may have
//! arrived.

use std::{
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::{
    Extension,
    body::{Body, Bytes, HttpBody as _},
    http::{HeaderName, HeaderValue, Request, Uri, header},
    response::{IntoResponse as _, Response},
};
use futures_util::stream;
use handfast_client::wire;
use handfast_node::context::Permit as _;
use handfast_participants::http::{CallError, Pool};
use handfast_postgres::Member;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{body::Incoming, client::conn::http1::SendRequest};
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::contact::Contact;
use crate::http::{door::RequestPermit, listen::Endless};

/// Marks a request that a node has forwarded. It is never forwarded again.
pub(super) const HOP: HeaderName = HeaderName::from_static("handfast-forwarded");
/// Lets `/readyz` also report why the node's owner or share cannot work with the store.
pub(super) const ALL_PARTS: HeaderName = HeaderName::from_static("handfast-all-parts");
/// Headers that concern one connection, or one address.
const NOT_PASSED: [HeaderName; 9] = [
    header::CONNECTION,
    HeaderName::from_static("keep-alive"),
    header::EXPECT,
    header::ORIGIN,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];
const EVENT_STREAM: &str = "text/event-stream";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Well before the owner closes an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const PROBE_EVERY: Duration = Duration::from_secs(1);
/// Shorter than [`CONNECT_TIMEOUT`], so that a lost packet is not taken for a closed port.
const SILENT_AFTER: Duration = Duration::from_millis(900);
/// Shorter answers are read whole, so that one that breaks off is known to be lost.
const SHORT_BYTES: u64 = 32 << 10;

/// The owner or the share of one epoch.
pub(super) struct Peer {
    pub member: Member,
    pub epoch: u32,
    /// What it is, for messages.
    title: &'static str,
    host: HeaderValue,
    pool: Pool<Full<Bytes>>,
    is_given_up: AtomicBool,
}

/// The rest of a long answer.
struct Download {
    body: Incoming,
    connection: SendRequest<Full<Bytes>>,
    peer: Arc<Peer>,
    /// For a follower of events: says when this node stops. Any other answer is whole or broken.
    ending: Option<watch::Receiver<bool>>,
    is_between_events: bool,
    _place: RequestPermit,
}

impl Peer {
    /// `None` if its address is none. Notes in `contact` whether it answers, as long as it is used.
    pub fn of_owner(
        member: Member,
        epoch: u32,
        tls: &ClientConfig,
        contact: &Arc<Mutex<Contact>>,
    ) -> Option<Arc<Self>> {
        let owner = Self::new(member, epoch, "the owner", tls)?;
        tokio::spawn(keep_probing(Arc::downgrade(&owner), Arc::clone(contact)));
        Some(owner)
    }

    /// `None` if its address is none.
    pub fn of_share(member: Member, epoch: u32, tls: &ClientConfig) -> Option<Arc<Self>> {
        Self::new(member, epoch, "the node", tls)
    }

    fn new(
        member: Member,
        epoch: u32,
        title: &'static str,
        tls: &ClientConfig,
    ) -> Option<Arc<Self>> {
        let address: Uri = member.address.parse().ok()?;
        let host = HeaderValue::from_str(address.authority()?.as_str()).ok()?;
        let pool = Pool::new(address, tls.clone(), CONNECT_TIMEOUT, IDLE_TIMEOUT);
        Some(Arc::new(Self { member, epoch, title, host, pool, is_given_up: false.into() }))
    }

    /// As [`Peer::give_up`], but sooner if the node hangs. One that has closed its port may still
    /// be sending answers.
    pub fn give_up_if_silent(self: Arc<Self>, after: Duration) {
        tokio::spawn(async move {
            let is_silent = timeout(SILENT_AFTER, self.probe("/healthz")).await.is_err();
            self.give_up(if is_silent { Duration::ZERO } else { after });
        });
    }

    /// Ends the wait of all requests that are with it, after some time.
    pub fn give_up(self: Arc<Self>, after: Duration) {
        tokio::spawn(async move {
            sleep(after).await;
            self.is_given_up.store(true, Relaxed);
            self.pool.close().await;
        });
    }

    /// Sends a request. If this future or the answer is dropped, the owner sees its caller hang up.
    /// A follower's answer ends in good order when `ending` is set, as it does at the owner.
    pub async fn send(
        self: &Arc<Self>,
        request: Request<Bytes>,
        place: &RequestPermit,
        ending: &watch::Sender<bool>,
    ) -> Result<Response, CallError> {
        let (connection, answer) = self.pool.send(self.addressed(request), &mut false).await?;
        let (mut parts, body) = answer.into_parts();
        for name in NOT_PASSED {
            parts.headers.remove(name);
        }
        parts.extensions.clear();
        let length = body.size_hint().exact();
        if let Some(length) = length.filter(|length| *length <= SHORT_BYTES) {
            let body = body.collect().await.map(|body| body.to_bytes()).ok();
            let body = body.filter(|body| body.len() as u64 == length);
            let body = body.ok_or_else(|| CallError::NoAnswer("the answer broke off".into()))?;
            self.pool.give_back(connection);
            return Ok(Response::from_parts(parts, body.into()));
        }
        if length.is_none() {
            // If no place for waiting is free, it keeps the one that it has.
            let _ = place.wait();
        }
        let follows = parts.headers.get(header::CONTENT_TYPE).is_some_and(|it| it == EVENT_STREAM);
        let (peer, ending) = (self.clone(), follows.then(|| ending.subscribe()));
        let (is_between_events, _place) = (true, place.clone());
        let download = Download { body, connection, peer, ending, is_between_events, _place };
        let body = Body::from_stream(stream::try_unfold(download, Download::next));
        Ok((parts, length.is_none().then_some(Extension(Endless)), body).into_response())
    }

    /// Sends a call of a node, and reads all of its answer.
    pub async fn call(
        &self,
        request: Request<Bytes>,
        bytes_max: usize,
    ) -> Result<Response<Bytes>, CallError> {
        let (connection, answer) = self.pool.send(self.addressed(request), &mut false).await?;
        let (parts, body) = answer.into_parts();
        let length = body.size_hint().exact();
        let body = Limited::new(body, bytes_max).collect().await.map(|body| body.to_bytes()).ok();
        let body = body.filter(|body| Some(body.len() as u64) == length);
        let body = body.ok_or_else(|| CallError::NoAnswer("the answer broke off".into()))?;
        self.pool.give_back(connection);
        Ok(Response::from_parts(parts, body))
    }

    fn addressed(&self, request: Request<Bytes>) -> Request<Full<Bytes>> {
        let (mut parts, body) = request.into_parts();
        for name in NOT_PASSED.into_iter().chain([header::CONTENT_LENGTH]) {
            parts.headers.remove(name);
        }
        parts.headers.insert(header::HOST, self.host.clone());
        parts.headers.insert(HOP, HeaderValue::from_static("1"));
        parts.uri = parts.uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        Request::from_parts(parts, Full::new(body))
    }

    async fn probe(&self, path: &'static str) -> Result<(), String> {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = Uri::from_static(path);
        let sent = self.pool.send(self.addressed(request), &mut false).await;
        let (connection, answer) = sent.map_err(|error| error.to_string())?;
        if !answer.status().is_success() {
            let status = answer.status();
            let body = Limited::new(answer.into_body(), SHORT_BYTES as usize).collect().await;
            let problem = body.ok().and_then(|it| serde_json::from_slice(&it.to_bytes()).ok());
            let detail = problem.map(|problem: wire::Problem| format!(": {}", problem.detail));
            return Err(format!("it answered {status}{}", detail.unwrap_or_default()));
        }
        answer.into_body().collect().await.map_err(|error| error.to_string())?;
        self.pool.give_back(connection);
        Ok(())
    }

    /// Why a part of its node is not ready. `None` if all are, or if it does not answer.
    pub async fn why_not_ready(&self) -> Option<wire::Problem> {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = Uri::from_static("/readyz");
        request.headers_mut().insert(ALL_PARTS, HeaderValue::from_static("1"));
        let answer = self.call(request, SHORT_BYTES as usize).await.ok()?;
        serde_json::from_slice(answer.body()).ok()
    }

    /// A fault, with the name and address of the node.
    pub fn describe(&self, fault: &dyn std::fmt::Display) -> String {
        // Its connections were closed here, which explains the fault better than their error does.
        let given_up = &"it has stopped, or was silent for longer than its lease";
        let fault = if self.is_given_up.load(Relaxed) { given_up } else { fault };
        format!("{} {} at {}: {fault}", self.title, self.member.name, self.member.address)
    }
}

impl Download {
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        let frame = match self.ending.as_mut().filter(|_| self.is_between_events) {
            Some(ending) => tokio::select! {
                biased;
                _ = ending.wait_for(|is_ending| *is_ending) => return Ok(None),
                frame = self.body.frame() => frame,
            },
            None => self.body.frame().await,
        };
        match frame.transpose().map_err(io::Error::other)? {
            Some(frame) => {
                let data = frame.into_data().unwrap_or_default();
                self.is_between_events = data.ends_with(b"\n\n");
                Ok(Some((data, self)))
            }
            // A connection that is closed on this side may look like the end of the body.
            None if self.peer.is_given_up.load(Relaxed) => Err(io::ErrorKind::BrokenPipe.into()),
            None => {
                self.peer.pool.give_back(self.connection);
                Ok(None)
            }
        }
    }
}

/// Finds a wrong `advertise` or certificate, or an owner that cannot act, before a request does.
async fn keep_probing(owner: Weak<Peer>, contact: Arc<Mutex<Contact>>) {
    while let Some(owner) = owner.upgrade().filter(|owner| !owner.is_given_up.load(Relaxed)) {
        let probed = timeout(2 * PROBE_EVERY, owner.probe("/readyz")).await;
        match probed.unwrap_or_else(|_| Err("no answer in time".into())) {
            Ok(()) => contact.lock().succeed(),
            Err(why) => contact.lock().fail(owner.describe(&why)),
        };
        drop(owner);
        sleep(PROBE_EVERY).await;
    }
}
