//! Reads messages: CloudEvents in structured and binary mode, plain JSON, and stored events.

use std::{collections::BTreeMap, sync::Arc};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use handfast_brokers::Incoming;
use handfast_node_base::template::broker_message::json_as_text;
use handfast_node_coordinator::checks::Trace;
use handfast_node_features::events::groups::Seen;
use handfast_wire::{
    RawJson, StoredEvent,
    template::{Name, Piece, pieces},
};
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde_json::value::RawValue;
use sha2::{Digest, Sha256};

use super::converters::{connect_payload, unwrapped};

/// How the headers of binary mode begin: in Kafka, in NATS and HTTP, and twice in AMQP.
const PREFIXES: [&str; 4] = ["ce_", "ce-", "cloudEvents_", "cloudEvents:"];

/// The type of plain JSON without one.
pub(super) const UNTYPED: &str = "Message";

/// A message, wherever it came from. As JSON, these are the attributes of a CloudEvent.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(super) struct Message {
    pub id: String,
    pub source: String,
    /// Only plain JSON can have none.
    #[serde(rename = "type")]
    pub kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub correlationid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub causationid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tracestate: Option<String>,
    #[serde(skip_serializing_if = "RawJson::is_null")]
    pub data: RawJson,
    /// As it came from a broker, for templates.
    #[serde(skip)]
    pub received: Option<Arc<Incoming>>,
}

type Fields<'a> = BTreeMap<String, &'a RawValue>;

impl Message {
    /// Reads a broker's message. `origin` is the source of plain JSON. If there are `types`, the
    /// data of CloudEvents of other types is left out: it need not be JSON.
    pub fn read(incoming: &Incoming, origin: &str, types: &[String]) -> Result<Self, String> {
        let mut message = Self::in_its_mode(incoming, origin, types)?;
        // The header is of the last hop, and an event's attribute of its first.
        if let Some(traceparent) = incoming.header("traceparent") {
            message.traceparent = Some(traceparent.into());
            message.tracestate = incoming.header("tracestate").map(Into::into);
        }
        Ok(message)
    }

    fn in_its_mode(incoming: &Incoming, origin: &str, types: &[String]) -> Result<Self, String> {
        let media = incoming.content_type.as_deref().or(incoming.header("content-type"));
        let media = media.unwrap_or_default().to_ascii_lowercase();
        if media.starts_with("application/cloudevents-batch") {
            return Err("it is a batch of CloudEvents: publish each by itself".into());
        }
        if media == Incoming::MALFORMED {
            return Err("its headers cannot be read".into());
        }
        let is_structured = media.starts_with("application/cloudevents");
        if let Some(prefix) = binary_prefix(incoming).filter(|_| !is_structured) {
            return Self::with(
                |name| header(incoming, prefix, name),
                data(&incoming.body, &media),
                types,
            );
        }
        let body = json(&incoming.body)?;
        let fields = fields(body.text());
        if is_structured || fields.contains_key("specversion") {
            return Self::with(|name| text_in(&fields, name), structured_data(&fields), types);
        }
        let named = |name| text_in(&fields, name).or(incoming.header(name).map(Into::into));
        let (kind, correlationid) = (named("type"), named("correlationid"));
        let (id, source, causationid) = (given_id(incoming), origin.into(), named("causationid"));
        Ok(Self { id, source, kind, correlationid, causationid, data: body, ..Self::default() })
    }

    fn with(
        attribute: impl Fn(&str) -> Option<String>,
        data: Result<RawJson, String>,
        types: &[String],
    ) -> Result<Self, String> {
        let required = |name: &str| {
            let value = attribute(name).filter(|value| !value.is_empty());
            value.ok_or_else(|| format!("it is a CloudEvent without `{name}`"))
        };
        let kind = required("type")?;
        let is_wanted = types.is_empty() || types.contains(&kind);
        Ok(Self {
            id: required("id")?,
            source: required("source")?,
            kind: Some(kind),
            subject: attribute("subject"),
            time: attribute("time"),
            correlationid: attribute("correlationid"),
            causationid: attribute("causationid"),
            traceparent: attribute("traceparent"),
            tracestate: attribute("tracestate"),
            data: if is_wanted { data? } else { RawJson::default() },
            received: None,
        })
    }

    /// An event, without its personal data. `own` is the source of one that names none.
    pub fn of_event(event: StoredEvent, own: &str) -> Self {
        let metadata = fields(event.metadata.text());
        Self {
            id: event.id.unwrap_or_else(|| event.position.to_string()),
            source: text_in(&metadata, "source").unwrap_or_else(|| own.into()),
            kind: Some(event.event_type),
            subject: Some(event.stream),
            time: event.time,
            correlationid: text_in(&metadata, "correlationid"),
            causationid: text_in(&metadata, "causationid"),
            traceparent: text_in(&metadata, "traceparent"),
            tracestate: text_in(&metadata, "tracestate"),
            data: event.data,
            received: None,
        }
    }

    /// Its trace context, without what is not valid.
    pub fn trace(&self) -> Trace {
        Trace::of_texts(self.traceparent.as_deref(), self.tracestate.as_deref())
    }

    /// What it says about its cause.
    pub fn seen(&self) -> Seen<'_> {
        Seen {
            id: &self.id,
            source: &self.source,
            kind: self.kind.as_deref().unwrap_or(UNTYPED),
            correlationid: self.correlationid.as_deref(),
            causationid: self.causationid.as_deref(),
        }
    }

    /// Tells it from all other messages.
    pub fn digest(&self) -> String {
        digest(&[self.source.as_bytes(), self.id.as_bytes()])
    }

    /// Fills a template. A value is inserted as it was written, and is never a template itself.
    pub fn fill(&self, template: &str) -> Result<String, String> {
        let piece = |piece| match piece {
            Piece::Text(text) => Ok(text.to_owned()),
            Piece::Name(name) => self.value(&name).filter(|it| !it.is_empty()).ok_or_else(|| {
                format!("the message has no text or number at `{name}`, which `{template}` needs")
            }),
        };
        pieces(template)?.into_iter().map(piece).collect()
    }

    fn value(&self, name: &Name<'_>) -> Option<String> {
        match name.root {
            "id" => Some(self.id.clone()),
            "source" => Some(self.source.clone()),
            "type" => self.kind.clone(),
            "subject" => self.subject.clone(),
            // A message without a correlation or a cause is the first of its matter.
            "correlationid" => (self.correlationid.clone())
                .or_else(|| self.causationid.is_none().then(|| self.id.clone())),
            "key" => unwrapped(self.received.as_ref()?.key.as_ref()?, &name.path),
            "headers" => unwrapped(self.received.as_ref()?.header(&name.path.join("."))?, &[]),
            "properties" => {
                let mut all = self.received.as_ref()?.properties.iter();
                all.find(|(there, _)| [there] == *name.path).map(|(_, value)| value.clone())
            }
            _ => at_path(self.data.text(), &name.path).or_else(|| self.in_envelope(&name.path)),
        }
    }

    /// The value at a path in the body, if the data was taken out of an envelope.
    fn in_envelope(&self, path: &[&str]) -> Option<String> {
        let body = json(&self.received.as_ref()?.body).ok()?;
        connect_payload(body.text()).filter(|payload| *payload == self.data)?;
        at_path(body.text(), path)
    }
}

pub(super) fn at_path(json: &str, path: &[&str]) -> Option<String> {
    scalar(&json_as_text(path.iter().try_fold(json, |json, part| within(json, part))?))
}

/// Whether it only tells Kafka's compaction to forget its key, as Debezium's do.
pub(super) fn is_tombstone(incoming: &Incoming) -> bool {
    incoming.key.is_some() && incoming.body.is_empty() && binary_prefix(incoming).is_none()
}

/// How its headers begin, if it is a CloudEvent in binary mode.
fn binary_prefix(incoming: &Incoming) -> Option<&'static str> {
    PREFIXES.into_iter().find(|prefix| incoming.header(&format!("{prefix}specversion")).is_some())
}

/// The id of a message that has none of its own. Only one that an earlier release has held can lack
/// a place, and keeps the id that it had then.
pub(super) fn given_id(incoming: &Incoming) -> String {
    let given = [&incoming.id, &incoming.place].into_iter().flatten().find(|id| !id.is_empty());
    given.cloned().unwrap_or_else(|| digest(&[&incoming.body]))
}

/// 24 hexadecimal digits that tell these parts from all others.
pub(super) fn digest(parts: &[&[u8]]) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    hash.finalize()[..12].iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

/// A field of a JSON object, if it is a text or a number.
pub(super) fn field(json: &RawJson, name: &str) -> Option<String> {
    text_in(&fields(json.text()), name)
}

fn header(incoming: &Incoming, prefix: &str, name: &str) -> Option<String> {
    let value = incoming.header(&format!("{prefix}{name}"))?;
    // The bindings with this prefix encode their values, except that for RabbitMQ.
    let is_routed = incoming.properties.iter().any(|(name, _)| name == "routing_key");
    let is_encoded = prefix == "ce-" && !is_routed;
    let decoded = percent_decode_str(value).decode_utf8().ok().filter(|_| is_encoded);
    Some(decoded.map_or_else(|| value.into(), Into::into))
}

fn json(bytes: &[u8]) -> Result<RawJson, String> {
    let bytes = match bytes {
        // A byte order mark, as .NET writes it.
        [0xef, 0xbb, 0xbf, rest @ ..] => rest,
        // A schema registry's mark and id. Avro has them too, and could pass for a JSON number.
        [0, _, _, _, _, b'{' | b'[', ..] => &bytes[5..],
        _ => bytes,
    };
    serde_json::from_slice(bytes).map_err(|why| format!("it is not JSON: {why}"))
}

/// The data of a CloudEvent that has this media type.
fn data(bytes: &[u8], media: &str) -> Result<RawJson, String> {
    match str::from_utf8(bytes) {
        Ok("") => Ok(RawJson::default()),
        Ok(text) if media.starts_with("text/") && !media.contains("json") => {
            RawJson::of(&text).map_err(|why| why.to_string())
        }
        _ => json(bytes),
    }
}

fn structured_data(fields: &Fields<'_>) -> Result<RawJson, String> {
    let Some(encoded) = text_in(fields, "data_base64") else {
        return json(fields.get("data").map_or("null", |data| data.get()).as_bytes());
    };
    let bytes = BASE64_STANDARD.decode(encoded).map_err(|why| format!("`data_base64`: {why}"))?;
    data(&bytes, &text_in(fields, "datacontenttype").unwrap_or_default().to_ascii_lowercase())
}

/// The fields of an object; none for other JSON.
pub(super) fn fields(json: &str) -> Fields<'_> {
    serde_json::from_str(json).unwrap_or_default()
}

fn text_in(fields: &Fields<'_>, name: &str) -> Option<String> {
    scalar(fields.get(name)?.get())
}

/// A field of an object, or an item of a list.
fn within<'a>(json: &'a str, part: &str) -> Option<&'a str> {
    let found = match serde_json::from_str::<Vec<&RawValue>>(json) {
        Ok(items) => *items.get(part.parse::<usize>().ok()?)?,
        Err(_) => *fields(json).get(part)?,
    };
    Some(found.get())
}

/// A string's text, or a number or boolean as it is written.
fn scalar(json: &str) -> Option<String> {
    match json.bytes().next()? {
        b'"' => serde_json::from_str(json).ok(),
        b'{' | b'[' | b'n' => None,
        _ => Some(json.into()),
    }
}
