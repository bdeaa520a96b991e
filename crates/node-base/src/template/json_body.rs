//! Fills the templates in a JSON body or a CloudEvent, for `typed_body.rs`.
//!
//! Only the strings of the body are rewritten, so an inserted value cannot break the JSON around
//! it. A string that is exactly one placeholder is replaced by the value with its own type, except
//! in those attributes of a CloudEvent that must be texts.

use std::{borrow::Cow, collections::BTreeMap};

use handfast_participants::http::BODY_BYTES_MAX;
use handfast_saga::template::{
    BodyType, EmbeddedJson, Segment, is_graphql, is_key, segments, strings_in,
};
use serde_json::value::RawValue;

use super::{
    Strictness, TemplateError, Values,
    broker_message::TEXT_DATA,
    has_template,
    put::{as_text, in_header},
    too_long,
    typed_body::{content_type_in, literal_text},
};

/// Attributes of a CloudEvent that are texts and not empty (CloudEvents 1.0.2, section 3).
const EVENT_TEXTS: [&str; 4] = ["id", "source", "subject", "type"];
/// Extensions that are texts too. In an event that a caller has written, they are left alone.
const OWN_EVENT_TEXTS: [&str; 2] = ["causationid", "correlationid"];

impl Values<'_> {
    /// Fills in the strings of a JSON body. Everything else in it, keys too, stays as it is. A
    /// field or item whose optional value is missing is left out.
    pub(super) fn body(&self, body: &str) -> Result<String, TemplateError> {
        let mut filled = String::with_capacity(2 * body.len());
        let (mut rest, mut last_key) = (0, 0);
        let is_query = |filled: &str| filled.ends_with(r#""query":"#);
        for place in strings_in(body) {
            filled += &body[rest..place.start];
            rest = place.end;
            match &body[place.clone()] {
                string if is_key(body, &place) => {
                    last_key = filled.len();
                    filled += string;
                }
                string if has_template(string) => match self.string(string, is_query(&filled))? {
                    Some(value) => filled += value.get(),
                    None => rest += leave_out(&mut filled, last_key, &body[rest..]),
                },
                string => filled += string,
            }
            if filled.len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        filled += &body[rest..];
        Ok(filled)
    }

    /// The content type in the headers of a broker's message, if it has a syntax that JSON would
    /// break out of.
    fn syntax_of_message(&self, headers: &RawValue) -> Result<Option<String>, TemplateError> {
        let headers: BTreeMap<String, String> =
            serde_json::from_str(headers.get()).unwrap_or_default();
        let headers = Vec::from_iter(headers);
        let Some(template) = content_type_in(&headers) else { return Ok(None) };
        let content_type = self.line(template, in_header)?;
        let stay_json = [BodyType::Json, BodyType::Plain, BodyType::Calendar, BodyType::Unknown];
        Ok((!stay_json.contains(&BodyType::of(&content_type))).then_some(content_type))
    }

    /// Fills in a CloudEvent, with texts where it must have texts.
    pub(super) fn event(&self, body: &str, is_for_broker: bool) -> Result<String, TemplateError> {
        let attributes: BTreeMap<Cow<'_, str>, &RawValue> = match serde_json::from_str(body) {
            Ok(attributes) => attributes,
            Err(_) => return self.body(body),
        };
        let is_own =
            attributes.get("source").is_some_and(|it| it.get().starts_with("\"/handfast/"));
        let is_text =
            |name| EVENT_TEXTS.contains(&name) || is_own && OWN_EVENT_TEXTS.contains(&name);
        let headers = attributes.get("headers").filter(|_| is_for_broker);
        let content_type = headers.map(|it| self.syntax_of_message(it)).transpose()?.flatten();
        let mut filled = String::from("{");
        for (name, value) in &attributes {
            if filled.len() > 1 {
                filled.push(',');
            }
            if let Some(content_type) = content_type.as_deref().filter(|_| name == "data") {
                let text = self.body_of_type(value.get(), content_type)?;
                filled.extend(["\"", TEXT_DATA, "\":", &serde_json::Value::from(text).to_string()]);
                continue;
            }
            filled += &serde_json::to_string(name).expect("a text can be written as JSON");
            filled.push(':');
            match has_template(value.get()) && is_text(&**name) {
                true => filled += &self.attribute(name, value)?,
                false => match &*self.body(value.get())? {
                    "" => filled += "null",
                    value => filled += value,
                },
            }
        }
        filled.push('}');
        if filled.len() > BODY_BYTES_MAX {
            return Err(too_long());
        }
        Ok(filled)
    }

    fn attribute(&self, name: &str, value: &RawValue) -> Result<String, TemplateError> {
        let put = |value: &RawValue, text: &mut String| match as_text(value) {
            _ if value.get() == "null" => Err("null, and is used in an event's attribute"),
            filled => {
                text.push_str(&filled);
                Ok(())
            }
        };
        let text = self.line(&as_text(value), put)?;
        if text.is_empty() {
            return Err(format!("the event's `{name}` is empty").into());
        }
        Ok(serde_json::to_string(&text).expect("a text can be written as JSON"))
    }

    /// Fills in a string of the body, given with its quotes. `None` if it is nothing but an
    /// optional value, which is missing. `is_query`: its key is `query`.
    fn string(
        &self,
        string: &str,
        is_query: bool,
    ) -> Result<Option<Cow<'_, RawValue>>, TemplateError> {
        let string: String =
            serde_json::from_str(string).map_err(|why| format!("the body is not JSON: {why}"))?;
        let segments = segments(&string)?;
        if let [Segment::Value(placeholder)] = segments[..] {
            return self.value(placeholder);
        }
        let is_strict = self.strictness == Strictness::Strict;
        if is_query && is_strict && is_graphql(&literal_text(&segments)) {
            return Ok(Some(json_string(&self.text_body(&segments, "application/graphql")?)));
        }
        self.check_list(&segments)?;
        let mut text = String::new();
        let mut embedded =
            if is_query { EmbeddedJson::of_query(&string) } else { EmbeddedJson::default() };
        for segment in segments {
            match segment {
                Segment::Text(plain) => {
                    embedded.read(plain);
                    text += plain;
                }
                Segment::Value(it) if self.strictness == Strictness::FirstRelease => {
                    text += &self.text_of_first_release(it)?;
                }
                Segment::Value(it) => match self.within_json(&embedded, it)? {
                    Some(written) => text += &written,
                    None => text += &as_text(&self.value_or_empty(it)?),
                },
            }
            if text.len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        Ok(Some(json_string(&text)))
    }
}

fn json_string<'a>(text: &str) -> Cow<'a, RawValue> {
    Cow::Owned(serde_json::value::to_raw_value(text).expect("a text can be written as JSON"))
}

/// Removes the key and one comma of the value that was to follow `filled`. Returns how many bytes
/// of the JSON after that value are to be skipped. The node has written it, so it has no spaces.
fn leave_out(filled: &mut String, last_key: usize, after: &str) -> usize {
    if filled.ends_with(':') {
        filled.truncate(last_key);
    }
    if filled.ends_with(',') {
        filled.pop();
        return 0;
    }
    usize::from(after.starts_with(','))
}
