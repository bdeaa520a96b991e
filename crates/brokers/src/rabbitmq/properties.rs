//! Reads the properties of a message (AMQP 0-9-1, section 4.2.5, with RabbitMQ's types).

use bytes::Buf as _;
use serde_json::{Map, Value};

use crate::text_of;

/// In the order of their flags, from the highest bit.
const NAMES: [&str; 14] = [
    "content_type",
    "content_encoding",
    "headers",
    "delivery_mode",
    "priority",
    "correlation_id",
    "reply_to",
    "expiration",
    "message_id",
    "timestamp",
    "type",
    "user_id",
    "app_id",
    "cluster_id",
];
/// A table or array that is nested deeper is kept as its bytes.
const DEPTH_MAX: usize = 32;

/// The properties by their names; `None` if they are malformed.
pub(super) fn read(mut bytes: &[u8]) -> Option<Map<String, Value>> {
    let (flags, mut properties) = (bytes.try_get_u16().ok()?, Map::new());
    for (_, name) in NAMES.into_iter().enumerate().filter(|(at, _)| flags & (0x8000 >> at) != 0) {
        let value = match name {
            "headers" => value(b'F', &mut bytes, 0)?,
            "delivery_mode" | "priority" => value(b'B', &mut bytes, 0)?,
            "timestamp" => value(b'T', &mut bytes, 0)?,
            _ => short_text(&mut bytes)?.into(),
        };
        properties.insert(name.into(), value);
    }
    Some(properties)
}

/// Takes a text that follows its length in one byte.
pub(super) fn short_text(bytes: &mut &[u8]) -> Option<String> {
    let length = usize::from(bytes.try_get_u8().ok()?);
    bytes.split_off(..length).map(text_of)
}

fn value(kind: u8, bytes: &mut &[u8], depth: usize) -> Option<Value> {
    Some(match kind {
        b't' => (bytes.try_get_u8().ok()? != 0).into(),
        b'b' => bytes.try_get_i8().ok()?.into(),
        b'B' => bytes.try_get_u8().ok()?.into(),
        b's' | b'U' => bytes.try_get_i16().ok()?.into(),
        b'u' => bytes.try_get_u16().ok()?.into(),
        b'I' => bytes.try_get_i32().ok()?.into(),
        b'i' => bytes.try_get_u32().ok()?.into(),
        b'l' | b'L' => bytes.try_get_i64().ok()?.into(),
        b'T' => bytes.try_get_u64().ok()?.into(),
        // As texts, because JSON has no infinity.
        b'f' => bytes.try_get_f32().ok()?.to_string().into(),
        b'd' => bytes.try_get_f64().ok()?.to_string().into(),
        b'D' => {
            let scale = bytes.try_get_u8().ok()?;
            format!("{}e-{scale}", bytes.try_get_u32().ok()?).into()
        }
        b'V' => Value::Null,
        b'S' | b'x' | b'A' | b'F' => {
            let length = bytes.try_get_u32().ok()? as usize;
            sized_value(kind, bytes.split_off(..length)?, depth + 1)?
        }
        _ => return None,
    })
}

fn sized_value(kind: u8, mut bytes: &[u8], depth: usize) -> Option<Value> {
    if matches!(kind, b'S' | b'x') || depth > DEPTH_MAX {
        return Some(text_of(bytes).into());
    }
    let (mut items, mut fields) = (Vec::new(), Map::new());
    while !bytes.is_empty() {
        let name = if kind == b'F' { Some(short_text(&mut bytes)?) } else { None };
        let item = value(bytes.try_get_u8().ok()?, &mut bytes, depth)?;
        match name {
            Some(name) => drop(fields.insert(name, item)),
            None => items.push(item),
        }
    }
    Some(if kind == b'F' { fields.into() } else { items.into() })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Headers, a binary `correlation_id` and a `type`.
    const SAMPLE: &[u8] =
        b"\x24\x20\0\0\0\x13\x01\xffA\0\0\0\x04b\xfet\x01\x01dD\x02\0\0\0\x65\x02\x9f\x1c\x01T";

    #[test]
    fn properties_that_are_no_text_are_read() {
        let headers = json!({ "0xff": [-2, true], "d": "101e-2" });
        let wanted = json!({ "headers": headers, "correlation_id": "0x9f1c", "type": "T" });
        assert_eq!(read(SAMPLE).map(Value::from), Some(wanted));
    }

    #[test]
    fn damaged_properties_are_never_read_as_the_whole_ones() {
        for at in 0..SAMPLE.len() {
            assert_eq!(read(&SAMPLE[..at]), None, "{at}");
            let differing = (0..=u8::MAX).filter(|byte| {
                read(&[&SAMPLE[..at], &[*byte], &SAMPLE[at + 1..]].concat()) != read(SAMPLE)
            });
            assert_ne!(differing.count(), 0, "{at}");
        }
    }

    #[test]
    fn any_depth_is_read() {
        let mut table = Vec::new();
        for _ in 0..5_000 {
            let length = u32::try_from(table.len()).unwrap().to_be_bytes();
            table = [&b"\0F"[..], &length, &table].concat();
        }
        assert!(read(&[b"\x20\0", &table[2..]].concat()).unwrap()["headers"][""].is_object());
    }
}
