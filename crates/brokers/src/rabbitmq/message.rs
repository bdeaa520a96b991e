//! Messages as AMQP's properties and headers, and back.

use lapin::{
    BasicProperties,
    message::Delivery,
    types::{AMQPValue, FieldTable, ShortString},
};
use serde_json::Value;

use super::{declare::short, frames, properties::short_text};
use crate::{Failure, Incoming, Outgoing};

/// The header of the key, for which AMQP has no property.
const KEY: &str = "Handfast-Order-Key";
/// The header of an id that is too long for the property `message_id`.
const LONG_ID: &str = "Handfast-Message-Id";
/// The broker's counts differ between the deliveries of one message, so they are no part of it.
const COUNTS: [&str; 2] = ["x-delivery-count", "x-acquired-count"];
/// The delivery mode of a message that is written to disk.
const PERSISTENT: u8 = 2;

pub(super) fn properties(message: &Outgoing) -> Result<BasicProperties, Failure> {
    let mut properties = BasicProperties::default().with_delivery_mode(PERSISTENT);
    let mut headers = FieldTable::default();
    let mut set = |name, value: &str| {
        headers.insert(name, AMQPValue::LongString(value.into()));
    };
    for (name, value) in &message.headers {
        if matches!(name.as_str(), "CC" | "BCC") {
            let why = format!("RabbitMQ routes by the header `{name}`: give it another name");
            return Err(Failure::Refused(why));
        }
        set(short("a header's name", name)?, value);
    }
    if let Some(key) = &message.key {
        set(KEY.into(), key);
    }
    match ShortString::try_new(&message.id) {
        Ok(id) => properties = properties.with_message_id(id),
        Err(_) => set(LONG_ID.into(), &message.id),
    }
    if !message.content_type.is_empty() {
        properties = properties.with_content_type(short("the media type", &message.content_type)?);
    }
    Ok(properties.with_headers(headers))
}

/// A message whose frames were [rewritten](frames).
pub(super) fn incoming(delivery: Delivery) -> Incoming {
    let Delivery { properties: wrapped, data, redelivered: is_redelivered, .. } = delivery;
    let bytes = |name: &str| match wrapped.headers().as_ref().and_then(|it| it.inner().get(name)) {
        Some(AMQPValue::ByteArray(bytes)) => bytes.as_slice(),
        _ => &[],
    };
    let mut message = Incoming { is_redelivered, ..Incoming::default() };
    let mut route = bytes(frames::ROUTE);
    for name in ["exchange", "routing_key"] {
        message.properties.extend(short_text(&mut route).map(|text| (name.into(), text)));
    }
    let Some(mut properties) = super::properties::read(bytes(frames::PROPERTIES)) else {
        let body = [bytes(frames::PROPERTIES), &data].concat().into();
        return Incoming { content_type: Some(Incoming::MALFORMED.into()), body, ..message };
    };
    message.body = data.into();
    message.id = properties.get("message_id").and_then(text).filter(|id| !id.is_empty());
    message.content_type = properties.get("content_type").and_then(text);
    let headers = properties.remove("headers").unwrap_or_default();
    for (name, value) in headers.as_object().into_iter().flatten() {
        let Some(value) = text(value) else { continue };
        match name.as_str() {
            KEY => message.key = Some(value),
            LONG_ID => message.id = message.id.or(Some(value)),
            name if COUNTS.contains(&name) => {}
            name => message.headers.push((name.into(), value)),
        }
    }
    let texts = properties.into_iter().filter_map(|(name, value)| Some((name, text(&value)?)));
    message.properties.extend(texts);
    message
}

/// A table or an array becomes JSON.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}
