//! Takes values out of what the converters of Kafka Connect and schema registries put around them.

use handfast_brokers::hex_text;
use handfast_wire::RawJson;

use super::message::{at_path, fields};

/// The `payload` beside a `schema`, or an object or list that is written as a string, as Debezium
/// writes a JSON column. `None` for other JSON.
pub(super) fn connect_payload(json: &str) -> Option<RawJson> {
    let fields = fields(json);
    let has_schema = fields.get("schema").is_some_and(|it| it.get().starts_with(['{', 'n']));
    let payload = fields.get("payload").filter(|_| has_schema && fields.len() == 2);
    let payload = payload.map(|payload| payload.get());
    let written = serde_json::from_str::<String>(payload.unwrap_or(json)).ok();
    let written = written.filter(|text| text.trim_start().starts_with(['{', '[']));
    let parsed = written.and_then(|text| serde_json::from_str(&text).ok());
    parsed.or_else(|| serde_json::from_str(payload?).ok())
}

/// A key or a header, or a value in it.
pub(super) fn unwrapped(text: &str, path: &[&str]) -> Option<String> {
    let registered = behind_registry_id(text);
    let text = registered.as_deref().unwrap_or(text);
    let payload = connect_payload(text);
    let json = payload.as_ref().map_or(text, RawJson::text);
    match path {
        // A small binary number is valid UTF-8, and is written like a larger one.
        [] if text.starts_with('\0') => Some(hex_text(text.as_bytes())),
        // Null is no value: all messages that have it would share an id.
        [] => serde_json::from_str(json).unwrap_or_else(|_| Some(json.into())),
        path => at_path(json, path).or_else(|| at_path(text, path)),
    }
}

/// The JSON after a schema registry's five bytes. They may have made the text hexadecimal.
fn behind_registry_id(text: &str) -> Option<String> {
    let byte = |digits: &[u8]| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
    let bytes: Vec<u8> = match text.strip_prefix("0x") {
        Some(digits) => digits.as_bytes().chunks(2).map(byte).collect::<Option<_>>()?,
        None => text.into(),
    };
    let [0, _, _, _, _, b'{' | b'[' | b'"', ..] = bytes[..] else { return None };
    serde_json::from_slice::<RawJson>(&bytes[5..]).ok().map(|json| json.text().into())
}
