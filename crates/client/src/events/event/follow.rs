//! Follows events over a connection that is replaced when it breaks.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::{Method, header::CONTENT_TYPE};
use tokio::time::timeout;

use super::{
    path_of_events,
    sse::{Message, Messages},
};
use crate::{
    Error,
    connection::{
        backoff::Backoff,
        http::{Answer, Ask, BUSY, Body, Fault, Transport},
        link::Link,
    },
    wire::{EventFilter, Problem, StoredEvent},
};

/// How long the node may be silent. It sends its position at least every 10 s.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// A reader of events that never ends.
pub struct Follower {
    link: Link,
    /// What to ask for when connecting. `after` is the last position that was seen.
    filter: EventFilter,
    connection: Option<Connection>,
    /// The address of the connection, or the one to try next.
    at: usize,
    /// How many more addresses are tried without a pause.
    untried: usize,
    backoff: Backoff,
}

struct Connection {
    body: Body,
    /// What has arrived and is not read.
    bytes: Bytes,
    messages: Messages,
}

/// Why there is no event.
enum Ended {
    /// The connection broke, or the node is away. Connect to the next address.
    Broken,
    /// The node works, but has no room now. Connect to it again later.
    Busy,
    /// Connecting again does not help.
    Failed(Error),
}

impl Follower {
    pub fn new(link: Link, filter: EventFilter) -> Self {
        let filter = EventFilter { follow: true, limit: None, wait_ms: None, ..filter };
        let (at, untried) = (link.transport.addresses.current(), link.transport.addresses.count());
        Self { link, filter, connection: None, at, untried, backoff: Backoff::polling() }
    }

    /// The next event. Waits for as long as there is none.
    pub async fn next(&mut self) -> Result<StoredEvent, Error> {
        loop {
            let ended = match self.try_next().await {
                Ok(event) => return Ok(event),
                Err(ended) => ended,
            };
            self.connection = None;
            match ended {
                Ended::Broken => self.at = self.link.transport.addresses.leave(self.at),
                Ended::Busy => self.untried = 0,
                Ended::Failed(error) => return Err(error),
            }
        }
    }

    async fn try_next(&mut self) -> Result<StoredEvent, Ended> {
        let addresses = self.link.transport.addresses.count();
        if self.connection.is_none() {
            if self.untried == 0 {
                self.backoff.wait().await;
                self.untried = addresses;
            }
            self.untried -= 1;
            let connect = connect(&self.link, self.at, &self.filter);
            let connect = self.link.transport.unless_silent(self.at, connect);
            let connected = timeout(self.link.attempt(), connect).await.ok().flatten();
            self.connection = Some(connected.ok_or(Ended::Broken)??);
        }
        loop {
            let connection = self.connection.as_mut().expect("it was opened above");
            let message = connection.message(&self.link.transport, self.at).await?;
            if message.event == b"problem" {
                return Err(self.problem(&message));
            }
            let event: Option<StoredEvent> = match message.data.is_empty() {
                true => None,
                false => Some(serde_json::from_slice(&message.data).map_err(|e| self.odd(&e))?),
            };
            let id = || str::from_utf8(&message.id).ok()?.parse().ok();
            let Some(position) = event.as_ref().map(|event| event.position).or_else(id) else {
                continue;
            };
            self.untried = addresses;
            self.backoff.reset();
            if self.filter.after.is_none_or(|after| after < position) {
                (self.filter.after, self.filter.since_ms) = (Some(position), None);
                if let Some(event) = event {
                    return Ok(event);
                }
            }
        }
    }

    /// The node ends its answer with a problem.
    fn problem(&self, message: &Message) -> Ended {
        let problem: Problem = match serde_json::from_slice(&message.data) {
            Ok(problem) => problem,
            Err(error) => return self.odd(&error),
        };
        let status = problem.status;
        Ended::of(Error::of(problem, status))
    }

    fn odd(&self, why: &dyn std::error::Error) -> Ended {
        let url = self.link.url();
        Ended::Failed(Error::NotHandfast { url, why: why.to_string() })
    }
}

impl Ended {
    fn of(error: Error) -> Self {
        match error {
            Error::Busy(problem) if problem.status == 429 || problem.code == BUSY => Self::Busy,
            Error::Busy(_) => Self::Broken,
            error => Self::Failed(error),
        }
    }
}

async fn connect(link: &Link, at: usize, filter: &EventFilter) -> Result<Connection, Ended> {
    let ask = Ask::new(Method::GET, path_of_events(filter), None, link.attempt(), Duration::ZERO);
    let odd = |why| Ended::Failed(Error::NotHandfast { url: link.url(), why });
    let request = link.transport.request(at, &ask).map_err(odd)?;
    let response = link.transport.carrier.send(request).await.map_err(|fault| match fault {
        Fault::NotSent(why) if !link.transport.carrier.can_reconnect() => {
            Ended::Failed(Error::Unreachable { url: link.url(), why })
        }
        _ => Ended::Broken,
    })?;
    let status = response.status().as_u16();
    let kind = response.headers().get(CONTENT_TYPE).map_or(&[][..], |kind| kind.as_bytes());
    if status == 200 && kind.starts_with(b"text/event-stream") {
        link.transport.addresses.stay(at);
        let (bytes, messages) = (Bytes::new(), Messages::default());
        return Ok(Connection { body: response.into_body(), bytes, messages });
    }
    let answer = Answer::read(response).await.map_err(|_| Ended::Broken)?;
    Err(match link.error(&answer, status) {
        // A proxy says so while the node is away.
        Error::NotHandfast { .. } if matches!(status, 408 | 429 | 500..) => Ended::Broken,
        error => Ended::of(error),
    })
}

impl Connection {
    async fn message(&mut self, transport: &Arc<Transport>, at: usize) -> Result<Message, Ended> {
        loop {
            // A message without an end does not come from a node that works.
            let message = self.messages.next(&mut self.bytes).map_err(|_| Ended::Broken)?;
            if let Some(message) = message {
                return Ok(message);
            }
            match timeout(SILENCE_MAX, transport.unless_silent(at, self.body.frame())).await {
                Ok(Some(Some(Ok(frame)))) => self.bytes = frame.into_data().unwrap_or_default(),
                _ => return Err(Ended::Broken),
            }
        }
    }
}
