//! Follows events over a connection that is replaced when it breaks.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::{Method, body::Incoming, header::CONTENT_TYPE};
use tokio::time::{sleep, timeout};

use super::{
    path_of_events,
    sse::{Message, Messages},
};
use crate::{
    Error,
    client::{POLL_FIRST, POLL_LONGEST},
    http::{ANSWER_BYTES_MAX, Answer, Ask, jitter},
    link::Link,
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
    /// How long to wait before connecting. Zero after a connection that worked.
    pause: Duration,
}

struct Connection {
    body: Incoming,
    /// What has arrived and is not read.
    bytes: Bytes,
    messages: Messages,
}

/// Why there is no event.
enum Ended {
    /// The connection broke, or the node is away. Connect again.
    Broken,
    /// Connecting again does not help.
    Failed(Error),
}

impl Follower {
    pub fn new(link: Link, filter: EventFilter) -> Self {
        let filter = EventFilter { follow: true, limit: None, wait_ms: None, ..filter };
        Self { link, filter, connection: None, pause: Duration::ZERO }
    }

    /// The next event. Waits for as long as there is none.
    pub async fn next(&mut self) -> Result<StoredEvent, Error> {
        loop {
            match self.try_next().await {
                Ok(event) => return Ok(event),
                Err(ended) => {
                    self.connection = None;
                    if let Ended::Failed(error) = ended {
                        return Err(error);
                    }
                }
            }
        }
    }

    async fn try_next(&mut self) -> Result<StoredEvent, Ended> {
        if self.connection.is_none() {
            sleep(jitter(self.pause)).await;
            self.pause = (self.pause * 2).clamp(POLL_FIRST, POLL_LONGEST);
            self.connection = Some(self.connect().await?);
        }
        loop {
            let connection = self.connection.as_mut().expect("it was opened above");
            let message = connection.message().await?;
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
            self.pause = Duration::ZERO;
            if self.filter.after.is_none_or(|after| after < position) {
                (self.filter.after, self.filter.since_ms) = (Some(position), None);
                if let Some(event) = event {
                    return Ok(event);
                }
            }
        }
    }

    async fn connect(&self) -> Result<Connection, Ended> {
        let (path, attempt) = (path_of_events(&self.filter), self.link.attempt());
        let ask = Ask { method: Method::GET, path, body: None, attempt, patience: Duration::ZERO };
        let transport = &self.link.transport;
        let request = transport.request(&ask).map_err(|e| self.odd(&e))?;
        let answer = timeout(attempt, transport.client.request(request)).await;
        let Ok(Ok(answer)) = answer else { return Err(Ended::Broken) };
        let status = answer.status().as_u16();
        let kind = answer.headers().get(CONTENT_TYPE).map_or(&[][..], |kind| kind.as_bytes());
        if status == 200 && kind.starts_with(b"text/event-stream") {
            let (bytes, messages) = (Bytes::new(), Messages::default());
            return Ok(Connection { body: answer.into_body(), bytes, messages });
        }
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect();
        let Ok(Ok(body)) = timeout(attempt, body).await else { return Err(Ended::Broken) };
        let answer = Answer { status, retry_after: None, body: body.to_bytes() };
        Err(match self.link.error(&answer, status) {
            Error::Busy(_) => Ended::Broken,
            // A proxy says so while the node is away.
            Error::NotHandfast { .. } if matches!(status, 408 | 429 | 500..) => Ended::Broken,
            error => Ended::Failed(error),
        })
    }

    /// The node ends its answer with a problem.
    fn problem(&self, message: &Message) -> Ended {
        let problem: Problem = match serde_json::from_slice(&message.data) {
            Ok(problem) => problem,
            Err(error) => return self.odd(&error),
        };
        let status = problem.status;
        match Error::of(problem, status) {
            Error::Busy(_) => Ended::Broken,
            error => Ended::Failed(error),
        }
    }

    fn odd(&self, why: &dyn std::error::Error) -> Ended {
        let url = self.link.transport.base.clone();
        Ended::Failed(Error::NotHandfast { url, why: why.to_string() })
    }
}

impl Connection {
    async fn message(&mut self) -> Result<Message, Ended> {
        loop {
            // A message without an end does not come from a node that works.
            let message = self.messages.next(&mut self.bytes).map_err(|_| Ended::Broken)?;
            if let Some(message) = message {
                return Ok(message);
            }
            match timeout(SILENCE_MAX, self.body.frame()).await {
                Ok(Some(Ok(frame))) => self.bytes = frame.into_data().unwrap_or_default(),
                _ => return Err(Ended::Broken),
            }
        }
    }
}
