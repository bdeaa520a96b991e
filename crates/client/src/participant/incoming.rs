//! The event or command that a participant gets, from the event store or from a broker.

use std::collections::BTreeMap;

use hyper::{HeaderMap, header::HeaderName};
use percent_encoding::percent_decode_str;

use super::Error;
use crate::{
    barrier::{Call, CallKind, call::one},
    wire::{RawJson, StoredEvent},
};

const REPLY_TO: &str = "handfast-reply-to";
/// How the headers of a CloudEvent in binary mode begin: in Kafka, NATS and AMQP.
const PREFIXES: [&str; 4] = ["ce_", "ce-", "cloudevents_", "cloudevents:"];

/// An event or command. Two with the same `source` and `id` are the same.
#[derive(Clone, Debug, PartialEq)]
pub struct Incoming {
    /// The id, which is unique within the source.
    pub id: String,
    /// Who sent it.
    pub source: String,
    /// What has happened, or is to be done.
    pub event_type: String,
    /// What it is about. In the event store, the stream.
    pub subject: Option<String>,
    /// What all events about one matter share.
    pub correlationid: Option<String>,
    /// The data.
    pub data: RawJson,
    /// The call of a command, and the destination of its reply.
    pub(super) command: Option<(Call, String)>,
}

impl Incoming {
    /// An event that is not a CloudEvent. `id` must be the same whenever it arrives again.
    pub fn new(source: &str, id: &str, event_type: &str, data: RawJson) -> Self {
        let (source, id, event_type) = (source.into(), id.into(), event_type.into());
        Self { id, source, event_type, subject: None, correlationid: None, data, command: None }
    }

    /// Reads a message that your broker's client has received: a CloudEvent with JSON data, in
    /// structured or binary mode.
    ///
    /// # Errors
    /// It is no such event, or it has the headers of a command only in part.
    pub fn read<N: AsRef<str>, V: AsRef<[u8]>>(
        body: &[u8],
        headers: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, Error> {
        let (mut fields, mut plain) = (BTreeMap::new(), HeaderMap::new());
        for (name, value) in headers {
            let name = name.as_ref().to_ascii_lowercase();
            let text = String::from_utf8_lossy(value.as_ref());
            if let Some(field) = PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix)) {
                let decoded = percent_decode_str(&text).decode_utf8().ok();
                let text = decoded.filter(|_| name.starts_with("ce-")).unwrap_or(text.clone());
                fields.insert(field.to_owned(), RawJson::of(&text).map_err(bad)?);
            } else if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), text.parse()) {
                plain.append(name, value);
            }
        }
        let kind = one(&plain, "content-type").unwrap_or_default();
        if kind.starts_with("application/cloudevents") || !fields.contains_key("specversion") {
            fields =
                serde_json::from_slice(body).map_err(|_| bad("its body is not a JSON object"))?;
        } else if !body.is_empty() {
            let data = serde_json::from_slice(body).map_err(|_| bad("its body is not JSON"))?;
            fields.insert("data".into(), data);
        }
        if fields.contains_key("data_base64") {
            return Err(bad("it has `data_base64`: send JSON in `data`"));
        }
        let needed = |name: &str| {
            let cure = "send a CloudEvent, or use `Incoming::new`";
            text(&fields, name).ok_or_else(|| bad(format!("it has no `{name}`: {cure}")))
        };
        needed("specversion")?;
        Ok(Self {
            id: needed("id")?,
            source: needed("source")?,
            event_type: needed("type")?,
            subject: text(&fields, "subject"),
            correlationid: text(&fields, "correlationid"),
            data: fields.remove("data").unwrap_or_default(),
            command: plain.contains_key(REPLY_TO).then(|| command(&plain)).transpose()?,
        })
    }

    /// The call, if this is a command.
    pub fn call(&self) -> Option<&Call> {
        self.command.as_ref().map(|(call, _)| call)
    }
}

impl From<StoredEvent> for Incoming {
    fn from(event: StoredEvent) -> Self {
        let metadata = event.metadata.read().unwrap_or_default();
        let (source, id) = match event.id {
            Some(id) => (text(&metadata, "source").unwrap_or_default(), id),
            // After a restore, another event can have this position, but not at the same time.
            None => (format!("stored:{}", event.at_ms), event.position.to_string()),
        };
        Self {
            subject: Some(event.stream),
            correlationid: text(&metadata, "correlationid"),
            ..Self::new(&source, &id, &event.event_type, event.data)
        }
    }
}

fn command(headers: &HeaderMap) -> Result<(Call, String), Error> {
    let call = Call::from_headers(headers).map_err(bad)?;
    match call.kind() {
        CallKind::Do | CallKind::Undo => Ok((call, one(headers, REPLY_TO).map_err(bad)?.into())),
        _ => Err(bad("`handfast-call` of a command must be do or undo")),
    }
}

fn text(fields: &BTreeMap<String, RawJson>, name: &str) -> Option<String> {
    fields.get(name)?.read().ok().filter(|text: &String| !text.is_empty())
}

fn bad(why: impl ToString) -> Error {
    Error::BadMessage(why.to_string())
}
