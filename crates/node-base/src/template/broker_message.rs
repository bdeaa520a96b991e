//! Turns a CloudEvent into the message that is published to a broker: its body in the chosen
//! format, its key and its headers.
//!
//! Until then, the transaction's plan keeps the format, key and headers as further fields of the
//! event, so that their templates are filled like the others. `MessageForm::split` takes them out
//! again, and `check_values` refuses values that a broker would not take.

use std::collections::BTreeMap;

use handfast_brokers::{Broker, Outgoing};
use handfast_saga::template::without_exponent;
use handfast_wire::MessageFormat;
use serde_json::value::RawValue;

/// The content type of a CloudEvent in structured mode.
pub const EVENT_TYPE: &str = "application/cloudevents+json";
/// The longest key or value of a header. As many as a message can have fit a frame of RabbitMQ.
const VALUE_BYTES_MAX: usize = 2048;
/// The fields of a planned event that are no attributes.
const FIELDS: [&str; 3] = ["format", "key", "headers"];
/// The field that a filled event has in place of `data`, if its content type makes the body a text.
pub(super) const TEXT_DATA: &str = "data_text";
/// The attributes that plain JSON has as headers, under the names that subscriptions read.
const PLAIN_ATTRIBUTES: [&str; 4] = ["type", "subject", "correlationid", "causationid"];

type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// How one message is written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MessageForm {
    /// How the event's attributes and data are laid out.
    pub format: MessageFormat,
    /// The key at the broker, if the message has one.
    pub key: Option<String>,
    /// Further headers, as names and values.
    pub headers: Vec<(String, String)>,
}

impl MessageForm {
    /// Takes a planned event apart. `None` if it is only an event.
    pub fn split(planned: &str) -> Option<(Self, String)> {
        // Most messages need not be parsed. The node has written this JSON, without spaces.
        FIELDS.iter().find(|name| planned.contains(&format!("\"{name}\":")))?;
        let mut fields: Fields<'_> = serde_json::from_str(planned).ok()?;
        let [format, key, headers] = FIELDS.map(|name| fields.remove(name));
        format.or(key).or(headers)?;
        let headers: Option<Fields<'_>> = headers.and_then(parsed);
        let headers = headers.into_iter().flatten();
        let form = Self {
            format: format.and_then(parsed).unwrap_or_default(),
            key: key.and_then(text),
            headers: headers.filter_map(|(name, value)| Some((name, text(value)?))).collect(),
        };
        Some((form, serde_json::to_string(&fields).expect("its keys are texts")))
    }

    /// The message for an event, without destination and id. Without a broker it is one to check,
    /// whose attributes have a prefix of the usual length and are not encoded.
    pub fn write(self, event: String, broker: Option<&dyn Broker>) -> Outgoing {
        let Self { format, key, mut headers } = self;
        let is_media = |(name, _): &mut (String, String)| name.eq_ignore_ascii_case("content-type");
        let media = headers.extract_if(.., is_media).last().map(|(_, media)| media);
        if format == MessageFormat::Structured {
            let content_type = EVENT_TYPE.into();
            let body = event.into();
            return Outgoing { key, content_type, headers, body, ..Outgoing::default() };
        }
        let mut fields: Fields<'_> = serde_json::from_str(&event).unwrap_or_default();
        let is_plain = format == MessageFormat::Plain;
        let none = if is_plain { "null" } else { "" };
        let json = fields.remove("data").map_or(none, RawValue::get);
        let body = fields.remove(TEXT_DATA).and_then(text).unwrap_or_else(|| json.into()).into();
        fields.remove("datacontenttype");
        fields.retain(|name, _| !is_plain || PLAIN_ATTRIBUTES.contains(&name.as_str()));
        for (name, value) in fields {
            let Some(value) = text(value) else { continue };
            let (name, value) = match broker {
                _ if is_plain => (name, value),
                Some(broker) => broker.attribute_header(&name, &value),
                None => (format!("ce-{name}"), value),
            };
            if headers.iter().all(|(own, _)| !own.eq_ignore_ascii_case(&name)) {
                headers.push((name, value));
            }
        }
        let content_type = media.unwrap_or_else(|| "application/json".into());
        Outgoing { key, content_type, headers, body, ..Outgoing::default() }
    }
}

/// Checks that each broker takes the key and the headers of a written message.
pub fn check_values(message: &Outgoing) -> Result<(), String> {
    let too_long = |what: &str| Err(format!("{what} exceeds {VALUE_BYTES_MAX} bytes"));
    if message.key.as_ref().is_some_and(|key| key.len() > VALUE_BYTES_MAX) {
        return too_long("the message's key");
    }
    let headers = message.headers.iter().map(|(name, value)| (name.as_str(), value));
    for (name, value) in headers.chain([("content-type", &message.content_type)]) {
        if value.len() > VALUE_BYTES_MAX {
            return too_long(&format!("the header `{name}`"));
        }
        if value.contains(char::is_control) {
            return Err(format!("the header `{name}` has a control character"));
        }
    }
    Ok(())
}

/// A source as the URI reference (RFC 3986) that a CloudEvent needs. One that is valid stays.
pub fn uri_reference(source: &str) -> String {
    let first = source.split(['/', '?', '#']).next().unwrap_or_default();
    let scheme = first.split_once(':').map(|(scheme, _)| scheme).filter(|scheme| {
        scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
    });
    let after_scheme = scheme.map_or(0, |scheme| scheme.len() + 1);
    let authority = source[after_scheme..].strip_prefix("//");
    let authority = authority.and_then(|rest| rest.split(['/', '?', '#']).next());
    let authority_end = authority.map_or(0, |it| after_scheme + 2 + it.len());
    let bytes = source.as_bytes();
    let fragment = source.find('#');
    let is_hex = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_hexdigit);
    let mut written = String::with_capacity(source.len());
    for (at, byte) in bytes.iter().enumerate() {
        let stays = match byte {
            b'%' => is_hex(at + 1) && is_hex(at + 2),
            b'#' => fragment == Some(at),
            b':' => scheme.is_some() || at > first.len(),
            b'[' | b']' => at < authority_end,
            _ => byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=@/?".contains(byte),
        };
        match stays {
            true => written.push((*byte).into()),
            false => written += percent_encoding::percent_encode_byte(*byte),
        }
    }
    written
}

fn parsed<'a, T: serde::Deserialize<'a>>(value: &'a RawValue) -> Option<T> {
    serde_json::from_str(value.get()).ok()
}

/// A string without its quotes, and another value as its JSON. `None` for null.
fn text(value: &RawValue) -> Option<String> {
    parsed::<Option<String>>(value).unwrap_or_else(|| Some(json_as_text(value.get())))
}

/// JSON that is no string, as a text. Only a number that is too long keeps its exponent.
pub fn json_as_text(json: &str) -> String {
    without_exponent(json).map_or_else(|_| json.into(), Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_becomes_a_uri_reference_and_a_valid_one_stays() {
        for valid in ["/handfast/c1", "urn:a:b", "https://[::1]:8/a%20b?x=1#y", "shop", "a/b:c"] {
            assert_eq!(uri_reference(valid), valid);
        }
        for (source, wanted) in [
            ("/bus/orders.>", "/bus/orders.%3E"),
            ("/bus/shop/#.a.#", "/bus/shop/#.a.%23"),
            ("my shop: 100%", "my%20shop%3A%20100%25"),
            ("/a/[é]", "/a/%5B%C3%A9%5D"),
        ] {
            assert_eq!(uri_reference(source), wanted);
            assert_eq!(uri_reference(wanted), wanted);
        }
    }

    #[test]
    fn data_with_the_fields_of_a_form_is_only_data() {
        assert_eq!(MessageForm::split(r#"{"data":{"format":"plain","key":1},"id":"1"}"#), None);
    }
}
