//! Messages that `async-nats` cannot read. The server stores any bytes as headers, and the library
//! drops its connection when they come, each time.
//!
//! So a new consumer fetches what was left unacknowledged as JSON, and hands out such messages from
//! there. Once they are acknowledged, the server does not send them again.

use async_nats::{HeaderName, StatusCode, Subject};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};

use super::{link::Link, message, stream::limit};
use crate::{Failure, Incoming};

/// A search through the messages that were delivered, from the first that is not acknowledged.
pub(super) struct Search {
    stream: String,
    consumer: String,
    from: String,
    /// The numbers in the stream after `done` and up to `last` are still to be looked at.
    done: u64,
    last: u64,
}

impl Search {
    /// `info` is what JetStream says about the consumer.
    pub fn new(stream: &str, consumer: &str, from: &str, info: &Value) -> Self {
        let number = |of: &str| info[of]["stream_seq"].as_u64().unwrap_or_default();
        let last = limit(&info["num_ack_pending"]).map_or(0, |_| number("delivered"));
        let (stream, consumer, from) = (stream.into(), consumer.into(), from.into());
        Self { stream, consumer, from, done: number("ack_floor"), last }
    }

    /// The next malformed message, and where to acknowledge it. Dropping the future loses nothing.
    pub async fn next(&mut self, link: &Link) -> Result<Option<(Subject, Incoming)>, Failure> {
        while self.done < self.last {
            let wanted = json!({ "seq": self.done + 1, "next_by_subj": self.from });
            let found = link.ask(&format!("STREAM.MSG.GET.{}", self.stream), &wanted).await?;
            let stored = &found.unwrap_or_default()["message"];
            self.done = stored["seq"].as_u64().unwrap_or(u64::MAX);
            let subject = stored["subject"].as_str().unwrap_or_default();
            if self.done > self.last || !message::fits(subject, &self.from) {
                continue;
            }
            let headers = bytes(&stored["hdrs"])?;
            if is_readable(subject, &headers) {
                continue;
            }
            let Self { stream, consumer, done, .. } = self;
            let time = stored["time"].as_str().unwrap_or_default();
            let message = Incoming {
                place: Some(format!("{stream}/{done}/{time}")),
                content_type: Some(Incoming::MALFORMED.into()),
                body: [headers, bytes(&stored["data"])?].concat().into(),
                ..Incoming::default()
            };
            // The server goes by the number in the stream, and knows the others itself.
            return Ok(Some((
                format!("$JS.ACK.{stream}.{consumer}.1.{done}.0.0.0").into(),
                message,
            )));
        }
        Ok(None)
    }
}

fn bytes(field: &Value) -> Result<Vec<u8>, Failure> {
    let decoded = BASE64_STANDARD.decode(field.as_str().unwrap_or_default());
    decoded.map_err(|_| Failure::Unavailable("JetStream gives a message that is no Base64".into()))
}

/// By the rules of `async-nats`. In JSON, bytes of a subject that are not UTF-8 have become U+FFFD.
fn is_readable(subject: &str, headers: &[u8]) -> bool {
    let is_odd = |c: char| c.is_whitespace() || c == char::REPLACEMENT_CHARACTER;
    !subject.contains(is_odd) && (headers.is_empty() || read(headers).is_some())
}

fn read(headers: &[u8]) -> Option<()> {
    let mut lines = str::from_utf8(headers).ok()?.lines().peekable();
    let status = lines.next()?.strip_prefix("NATS/1.0")?.trim();
    if !status.is_empty() {
        status.split(' ').next()?.trim().parse::<StatusCode>().ok()?;
    }
    while let Some(line) = lines.find(|line| !line.is_empty()) {
        line.split_once(':')?.0.parse::<HeaderName>().ok()?;
        while lines.next_if(|line| line.starts_with(char::is_whitespace)).is_some() {}
    }
    Some(())
}
