//! Messages as AMQP's properties and headers, and back.

use lapin::{
    BasicProperties,
    message::Delivery,
    types::{AMQPValue, FieldTable, ShortString},
};

use super::declare::short;
use crate::{Failure, Incoming, Outgoing, text_of};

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

pub(super) fn incoming(delivery: Delivery) -> Incoming {
    let Delivery { properties, data, .. } = delivery;
    let mut message = Incoming {
        id: properties.message_id().as_ref().filter(|id| !id.is_empty()).map(ToString::to_string),
        content_type: properties.content_type().as_ref().map(ToString::to_string),
        body: data.into(),
        ..Incoming::default()
    };
    for (name, value) in properties.headers().iter().flat_map(FieldTable::inner) {
        let Some(value) = text(value) else { continue };
        match name.as_str() {
            KEY => message.key = Some(value),
            LONG_ID => message.id = message.id.or(Some(value)),
            name if COUNTS.contains(&name) => {}
            name => message.headers.push((name.into(), value)),
        }
    }
    message
}

/// A header's value as text, unless it is a table, an array or empty.
fn text(value: &AMQPValue) -> Option<String> {
    Some(match value {
        AMQPValue::LongString(text) => text_of(text.as_bytes()),
        AMQPValue::ByteArray(bytes) => text_of(bytes.as_slice()),
        AMQPValue::ShortString(text) => text.to_string(),
        AMQPValue::Boolean(truth) => truth.to_string(),
        AMQPValue::ShortShortInt(number) => number.to_string(),
        AMQPValue::ShortShortUInt(number) => number.to_string(),
        AMQPValue::ShortInt(number) => number.to_string(),
        AMQPValue::ShortUInt(number) => number.to_string(),
        AMQPValue::LongInt(number) => number.to_string(),
        AMQPValue::LongUInt(number) => number.to_string(),
        AMQPValue::LongLongInt(number) => number.to_string(),
        AMQPValue::Float(number) => number.to_string(),
        AMQPValue::Double(number) => number.to_string(),
        AMQPValue::Timestamp(seconds) => seconds.to_string(),
        AMQPValue::DecimalValue(number) => format!("{}e-{}", number.value, number.scale),
        AMQPValue::FieldArray(_) | AMQPValue::FieldTable(_) | AMQPValue::Void => return None,
    })
}
