//! Another node that is the owner: sends requests to it, and tells whether they may have arrived.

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
use handfast_node::context::Permit as _;
use handfast_participants::http::{CallError, Pool};
use handfast_postgres::Member;
use http_body_util::{BodyExt as _, Full};
use hyper::{body::Incoming, client::conn::http1::SendRequest};
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::contact::Contact;
use crate::http::{door::Place, listen::Endless};

/// Marks a request that a node has forwarded. It is never forwarded again.
pub(super) const HOP: HeaderName = HeaderName::from_static("handfast-forwarded");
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
/// Shorter answers are read whole, so that one that breaks off is known to be lost.
const SHORT_BYTES: u64 = 32 << 10;

/// The owner of one epoch.
pub(super) struct Owner {
    pub member: Member,
    pub epoch: u32,
    host: HeaderValue,
    pool: Pool<Full<Bytes>>,
    is_given_up: AtomicBool,
}

/// The rest of a long answer.
struct Download {
    body: Incoming,
    connection: SendRequest<Full<Bytes>>,
    owner: Arc<Owner>,
    /// For a follower of events: says when this node stops. Any other answer is whole or broken.
    ending: Option<watch::Receiver<bool>>,
    is_between_events: bool,
    _place: Place,
}

impl Owner {
    /// `None` if its address is none. Notes in `contact` whether it answers, as long as it is used.
    pub fn reach(
        member: Member,
        epoch: u32,
        tls: &ClientConfig,
        contact: &Arc<Mutex<Contact>>,
    ) -> Option<Arc<Self>> {
        let address: Uri = member.address.parse().ok()?;
        let host = HeaderValue::from_str(address.authority()?.as_str()).ok()?;
        let pool = Pool::new(address, tls.clone(), CONNECT_TIMEOUT, IDLE_TIMEOUT);
        let owner = Arc::new(Self { member, epoch, host, pool, is_given_up: false.into() });
        tokio::spawn(keep_probing(Arc::downgrade(&owner), Arc::clone(contact)));
        Some(owner)
    }

    /// Ends the wait of all requests that are with this owner, after some time.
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
        place: &Place,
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
        let (owner, ending) = (self.clone(), follows.then(|| ending.subscribe()));
        let (is_between_events, _place) = (true, place.clone());
        let download = Download { body, connection, owner, ending, is_between_events, _place };
        let body = Body::from_stream(stream::try_unfold(download, Download::next));
        Ok((parts, length.is_none().then_some(Extension(Endless)), body).into_response())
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

    async fn probe(&self) -> Result<(), String> {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = Uri::from_static("/readyz");
        let sent = self.pool.send(self.addressed(request), &mut false).await;
        let (connection, answer) = sent.map_err(|error| error.to_string())?;
        if !answer.status().is_success() {
            return Err(format!("it answered {}", answer.status()));
        }
        answer.into_body().collect().await.map_err(|error| error.to_string())?;
        self.pool.give_back(connection);
        Ok(())
    }

    /// A fault, with the name and address of this owner.
    pub fn describe(&self, fault: &dyn std::fmt::Display) -> String {
        format!("the owner {} at {}: {fault}", self.member.name, self.member.address)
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
            None if self.owner.is_given_up.load(Relaxed) => Err(io::ErrorKind::BrokenPipe.into()),
            None => {
                self.owner.pool.give_back(self.connection);
                Ok(None)
            }
        }
    }
}

/// Finds a wrong `advertise` or certificate, or an owner that cannot act, before a request does.
async fn keep_probing(owner: Weak<Owner>, contact: Arc<Mutex<Contact>>) {
    while let Some(owner) = owner.upgrade().filter(|owner| !owner.is_given_up.load(Relaxed)) {
        let probed = timeout(2 * PROBE_EVERY, owner.probe()).await;
        match probed.unwrap_or_else(|_| Err("no answer in time".into())) {
            Ok(()) => contact.lock().succeed(),
            Err(why) => contact.lock().fail(owner.describe(&why)),
        };
        drop(owner);
        sleep(PROBE_EVERY).await;
    }
}
