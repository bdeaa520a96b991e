//! Keeps a broker's message in the event store, where the subscription's group retries it.
//!
//! The messages that run sagas share a stream if they have the same key, so the group keeps their
//! order. Any other message has a stream of its own, and blocks none. One that is too long for an
//! event is stored in parts first.

use std::fmt::Display;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use handfast_brokers::Incoming;
use handfast_node_base::{
    config::{Action, subscription_store::SubscriptionStore},
    problem::{Problem, codes},
};
use handfast_wire::{self as wire, RawJson};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    message::{digest, field, given_id},
    subscriber::{Subscriber, is},
};

/// The type of the event that the group gets.
pub(super) const HELD: &str = "MessageHeld";
/// The key of `metadata` that says why a message is parked without an attempt.
pub(super) const PARKED: &str = "parked";
/// Follows the held prefix in the stream of a key. No digest begins so.
const KEY: &str = "key-";
const PART: &str = "MessagePart";
/// As a JSON string, a part is at most twice as long, and still fits an event.
const PART_BYTES_MAX: usize = 256 << 10;
/// A reason may quote the message. The group shows less of it than this.
const REASON_BYTES_MAX: usize = 1_000;

/// All of a message.
#[derive(Serialize, Deserialize)]
struct Held {
    id: Option<String>,
    place: Option<String>,
    key: Option<String>,
    content_type: Option<String>,
    headers: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    properties: Vec<(String, String)>,
    /// Whether `body` is in Base64, because it is no text.
    base64: bool,
    body: String,
}

impl Subscriber {
    /// The stream in which the messages with this one's key wait, if they keep their order.
    pub(super) fn key_stream(&self, incoming: &Incoming) -> Option<String> {
        let key = incoming.key.as_ref().filter(|key| !key.is_empty())?;
        let runs_sagas = matches!(self.settings.action, Action::Run { .. });
        runs_sagas.then(|| self.store().held_prefix() + KEY + &digest(&[key.as_bytes()]))
    }

    pub(super) fn is_key_stream(&self, stream: &str) -> bool {
        stream.strip_prefix(&self.store().held_prefix()).is_some_and(|it| it.starts_with(KEY))
    }

    /// Stores a message, unless it is there. Returns its stream, and whether it is new. With a
    /// reason to `park` it, it is not tried.
    pub(super) async fn hold(
        &self,
        incoming: &Incoming,
        park: Option<&str>,
    ) -> Result<(String, bool), Problem> {
        let read = self.read(incoming);
        let id = read.map_or_else(|_| given_id(incoming), |message| message.digest());
        let own = self.store().held_prefix() + &digest(&[id.as_bytes(), &incoming.body]);
        let stream = self.key_stream(incoming).unwrap_or_else(|| own.clone());
        let Incoming { id, place, key, content_type, headers, properties, body, .. } =
            incoming.clone();
        let (base64, body) = match str::from_utf8(&body) {
            Ok(text) => (false, text.into()),
            Err(_) => (true, BASE64_STANDARD.encode(&body)),
        };
        let held = Held { id, place, key, content_type, headers, properties, base64, body };
        let mut data = RawJson::of(&held).map_err(defect)?;
        if data.text().len() > PART_BYTES_MAX {
            let parts = self.hold_parts(data.text()).await?;
            data = RawJson::of(&serde_json::json!({ "parts": parts })).map_err(defect)?;
        }
        let metadata = park.map(parked).unwrap_or_default();
        let event = wire::NewEvent { metadata, ..event(&stream, HELD, own, data) };
        match self.append_one(event).await {
            // It came before, with other headers or from another place.
            Err(problem) if is(&problem, &codes::EVENTS_CONFLICT) => Ok((stream, false)),
            appended => appended.map(|appended| (stream, !appended.repeated)),
        }
    }

    async fn hold_parts(&self, json: &str) -> Result<String, Problem> {
        let stream = self.store().held_prefix()
            + &digest(&[json.as_bytes()])
            + SubscriptionStore::PARTS_SUFFIX;
        let mut rest = json;
        while !rest.is_empty() {
            let (part, after) = rest.split_at(rest.floor_char_boundary(PART_BYTES_MAX));
            let (id, data) = (format!("{stream}:{}", after.len()), RawJson::of(&part));
            self.append_one(event(&stream, PART, id, data.map_err(defect)?)).await?;
            rest = after;
        }
        Ok(stream)
    }

    /// The message that an event holds.
    pub(super) async fn held(&self, event: &wire::StoredEvent) -> Result<Incoming, Problem> {
        let held = match field(&event.data, "parts") {
            Some(stream) => parsed(self.parts(stream).await?.as_bytes()),
            None => parsed(event.data.text().as_bytes()),
        };
        let Held { id, place, key, content_type, headers, properties, base64, body } = held?;
        let body = if base64 { BASE64_STANDARD.decode(body).map_err(defect)? } else { body.into() };
        let (body, is_redelivered) = (body.into(), false);
        Ok(Incoming { id, place, key, content_type, headers, properties, is_redelivered, body })
    }

    async fn parts(&self, stream: String) -> Result<String, Problem> {
        let (mut json, mut from) = (String::new(), Some(1));
        while from.is_some() {
            let wanted = wire::ReadStream { from, ..wire::ReadStream::default() };
            let page: wire::StreamPage =
                parsed(&self.events.read_stream(stream.clone(), wanted).await?)?;
            for part in page.events {
                json += &part.data.read::<String>().map_err(defect)?;
            }
            from = page.next;
        }
        Ok(json)
    }
}

/// The `metadata` of a message that is parked without an attempt.
pub(super) fn parked(why: &str) -> RawJson {
    let why = &why[..why.floor_char_boundary(REASON_BYTES_MAX)];
    RawJson::of(&serde_json::json!({ PARKED: why })).expect("text keys only")
}

pub(super) fn event(stream: &str, kind: &str, id: String, data: RawJson) -> wire::NewEvent {
    let (stream, event_type) = (stream.into(), kind.into());
    wire::NewEvent { stream, event_type, id: Some(id), data, ..wire::NewEvent::default() }
}

/// Reads JSON that the node itself has written.
pub(super) fn parsed<T: DeserializeOwned>(json: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice(json).map_err(defect)
}

fn defect(why: impl Display) -> Problem {
    Problem::new(
        &codes::EVENTS_UNREADABLE,
        format!("it is not in the format that the node wrote: {why}"),
    )
}
