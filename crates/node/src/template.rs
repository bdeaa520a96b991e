//! Fills the templates of calls, statements and events with outputs and input.
//!
//! An inserted value is not searched for templates again: an output that contains `{{…}}` stays as
//! it is. Values are copied from their JSON unchanged, so that no digit of a number is lost here.
//! Numbers that came through the API have already lost the digits that a 64-bit float does not
//! hold.

pub(crate) mod broker_message;
mod conditions;
mod error;
mod events;
mod fields;
mod put;
mod shorten;
mod used;
mod values;

use std::{borrow::Cow, collections::BTreeMap};

use handfast_core::{
    plan::Call,
    vote::Proof,
    work::{Param, Sql},
};
use handfast_participants::{
    http::{BODY_BYTES_MAX, content::is_json_type},
    service::check_rendered_call,
    template_value::{TemplateValue, as_bytes, as_param},
};
use handfast_saga::template::{Placeholder, Segment, is_key, segments, strings_in};
use serde_json::value::RawValue;

pub(crate) use self::{
    conditions::{evaluate, value_of},
    error::TemplateError,
    events::{fill_events, unescape_events},
    shorten::shorten,
    used::{Used, may_use_responses, reads_location},
};
use self::{
    fields::Fields,
    put::{as_text, in_destination, in_header, in_path, in_text},
    values::Values,
};
pub(crate) use crate::template::broker_message::EVENT_TYPE;
use crate::template::broker_message::{MessageForm, check_values};

/// Longest path or header. Servers refuse longer ones.
const LINE_BYTES_MAX: usize = 8 * 1024;

/// Attributes of a CloudEvent that are texts and not empty (CloudEvents 1.0.2, section 3).
const EVENT_TEXTS: [&str; 4] = ["id", "source", "subject", "type"];
/// Extensions that are texts too. In an event that a caller has written, they are left alone.
const OWN_EVENT_TEXTS: [&str; 2] = ["causationid", "correlationid"];
/// The method of a call that publishes a message. Its path is the destination.
pub(crate) const PUBLISH: &str = "PUBLISH";
/// The longest destination.
const DESTINATION_BYTES_MAX: usize = 256;

/// Fills in the templates of a call.
///
/// In a path, a value is percent-encoded. If a string of the body is nothing but one template, the
/// value itself replaces it; elsewhere a value is inserted as text. If the body is a JSON string,
/// but its content type is not JSON, the text of that string becomes the body.
///
/// # Errors
/// Says what is missing or does not fit. The call must not be made then.
pub(crate) fn render(
    call: &Call,
    input: &str,
    outputs: &[(String, Proof)],
) -> Result<Call, TemplateError> {
    Values::of(input, outputs).call(call)
}

/// Checks a call that is made later, with the input and the outputs that exist already. Outputs
/// that do not exist yet are assumed to fit.
///
/// # Errors
/// Says why the call could never be made.
pub(crate) fn check(call: &Call, input: &str, outputs: &[(String, Proof)]) -> Result<(), String> {
    let call = foresee(call, input, outputs)?;
    if call.method == PUBLISH { Ok(()) } else { check_rendered_call(&call) }
}

/// As [`render`], with one digit in place of each output that does not exist yet.
///
/// # Errors
/// Says why the call could never be made.
pub(crate) fn foresee(
    call: &Call,
    input: &str,
    outputs: &[(String, Proof)],
) -> Result<Call, String> {
    Ok(Values::foreseen(input, outputs).call(call)?)
}

/// As [`check`], for statements.
///
/// # Errors
/// Says what is missing.
pub(crate) fn check_parameters(
    sql: &Sql,
    input: &str,
    outputs: &[(String, Proof)],
) -> Result<(), String> {
    let values = Values::foreseen(input, outputs);
    let mut params = sql.statements.iter().flat_map(|statement| &statement.params);
    Ok(params.try_for_each(|param| match param {
        Param::Output(text) => values.value(Placeholder(text)).map(drop),
        _ => Ok(()),
    })?)
}

/// Replaces the parameters that name a value, to show them or to tell which rows they name. With
/// `as_texts`, numbers and truth values become texts, which PostgreSQL converts to the type that
/// their place needs.
///
/// # Errors
/// Says what is missing. The statements must not be run then.
pub(crate) fn fill(
    sql: &mut Sql,
    input: &str,
    outputs: &[(String, Proof)],
    as_texts: bool,
) -> Result<(), TemplateError> {
    fill_from_rows(sql, (input, outputs), as_texts, |_| false)?;
    for param in sql.statements.iter_mut().flat_map(|statement| &mut statement.params) {
        if let Some(value) = TemplateValue::of(param) {
            *param = Param::Text(value.text().into());
        }
    }
    Ok(())
}

/// As [`fill`], to run the statements. `has_rows` tells the branches whose outputs are rows: their
/// binary columns become bytes again, and their timestamps get their offsets.
///
/// # Errors
/// Says what is missing. The statements must not be run then.
pub(crate) fn fill_from_rows(
    sql: &mut Sql,
    (input, outputs): (&str, &[(String, Proof)]),
    as_texts: bool,
    has_rows: impl Fn(&str) -> bool,
) -> Result<(), TemplateError> {
    let values = Values::of(input, outputs);
    for param in sql.statements.iter_mut().flat_map(|statement| &mut statement.params) {
        let Param::Output(text) = param else { continue };
        let placeholder = Placeholder(text);
        let Some(value) = values.value(placeholder)? else {
            *param = Param::Null;
            continue;
        };
        let column = placeholder.optional_name().or(placeholder.name());
        let column = column.filter(|name| has_rows(name.root));
        *param = match as_param(&value) {
            Param::Bool(_) | Param::Int(_) | Param::Real(_) if as_texts => {
                Param::Text(value.get().into())
            }
            param @ Param::List(_) if column.is_some() => {
                as_bytes(value.get()).map_or(param, Param::Bytes)
            }
            Param::Text(local) => match column.and_then(|name| values.offset(&name)) {
                Some(offset) => {
                    TemplateValue::Timestamp { local: &local, offset: offset.as_deref() }.into()
                }
                None => Param::Text(local),
            },
            param => param,
        };
    }
    Ok(())
}

/// Fills in the templates of a short text, such as a time.
///
/// # Errors
/// Says what is missing.
pub(crate) fn text(text: &str, input: &str, outputs: &[(String, Proof)]) -> Result<String, String> {
    Ok(Values::of(input, outputs).line(text, |value, text| {
        text.push_str(&as_text(value));
        Ok(())
    })?)
}

/// A path with a digit in place of each name, to check it before there are values. An invalid
/// template is returned as it is.
pub(crate) fn example_path(path: &str) -> String {
    let Ok(segments) = segments(path) else { return path.into() };
    let text = |(at, segment)| match segment {
        Segment::Text(text) => text,
        Segment::Value(first) if at == 0 && first.is_location() => "/0",
        Segment::Value(_) => "0",
    };
    segments.into_iter().enumerate().map(text).collect()
}

fn has_template(text: &str) -> bool {
    text.contains("{{")
}

impl Values<'_> {
    fn call(&self, call: &Call) -> Result<Call, TemplateError> {
        let mut rendered = call.clone();
        if call.method == PUBLISH {
            rendered.path = self.line(&call.path, in_destination)?;
            if rendered.path.len() > DESTINATION_BYTES_MAX {
                return Err(format!("`to` exceeds {DESTINATION_BYTES_MAX} bytes").into());
            }
        } else if has_template(&call.path) {
            rendered.path = self.path(&call.path)?;
        }
        if call.headers.iter().any(|(_, text)| has_template(text)) {
            rendered.headers.clear();
            for (name, text) in &call.headers {
                let is_absent = |whole| matches!(self.value(whole), Ok(None));
                if !Placeholder::whole(text).is_some_and(is_absent) {
                    let value =
                        self.line(text, in_header).map_err(|error| error.in_header(name))?;
                    rendered.headers.push((name.clone(), value));
                }
            }
        }
        let mut headers = call.headers.iter();
        let media = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
        match media.map(|(_, media)| media.as_str()) {
            Some(media) if call.body.starts_with('"') && !is_json_type(media) => {
                rendered.body = self.plain(&call.body, media)?;
            }
            _ if !has_template(&call.body) => {}
            Some(EVENT_TYPE) => rendered.body = self.event(&call.body)?,
            _ => rendered.body = self.body(&call.body)?,
        }
        if call.method == PUBLISH
            && let Some((form, event)) = MessageForm::split(&rendered.body)
        {
            check_values(&form.write(event, None))?;
        }
        Ok(rendered)
    }

    /// Fills in a path. It may begin with the `location` of a response, which is a path itself.
    fn path(&self, path: &str) -> Result<String, TemplateError> {
        let first = path.split_inclusive("}}").next().unwrap_or_default();
        let Some(location) = Placeholder::whole(first).filter(|it| it.is_location()) else {
            return self.line(path, in_path);
        };
        let start = match self.value(location)?.map(|value| as_text(&value).into_owned()) {
            Some(start) if start.starts_with('/') => start,
            _ if self.unknown.is_some() => "/0".into(),
            _ => {
                let why = "the response has no `Location` within the resource's address";
                return Err(TemplateError::of(location, format!("`{location}` is missing: {why}")));
            }
        };
        Ok(start + &self.line(&path[first.len()..], in_path)?)
    }

    /// Fills in a path or header. `put` writes a value into it, or says why the value does not fit.
    fn line(
        &self,
        line: &str,
        put: fn(&RawValue, &mut String) -> Result<(), &'static str>,
    ) -> Result<String, TemplateError> {
        let mut filled = String::new();
        for segment in segments(line)? {
            match segment {
                Segment::Text(text) => filled += text,
                Segment::Value(placeholder) => {
                    let value = self.value_or_empty(placeholder)?;
                    put(&value, &mut filled).map_err(|why| {
                        TemplateError::of(placeholder, format!("`{placeholder}` is {why}"))
                    })?;
                }
            }
            if filled.len() > LINE_BYTES_MAX {
                return Err(TemplateError::TooLong(format!(
                    "`{line}` exceeds {LINE_BYTES_MAX} bytes once its values are filled in"
                )));
            }
        }
        Ok(filled)
    }

    /// Fills in the strings of a JSON body. Everything else in it, keys too, stays as it is. A
    /// field or item whose optional value is missing is left out.
    fn body(&self, body: &str) -> Result<String, TemplateError> {
        let mut filled = String::with_capacity(2 * body.len());
        let (mut rest, mut last_key) = (0, 0);
        for place in strings_in(body) {
            filled += &body[rest..place.start];
            rest = place.end;
            match &body[place.clone()] {
                string if is_key(body, &place) => {
                    last_key = filled.len();
                    filled += string;
                }
                string if has_template(string) => match self.string(string)? {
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

    /// Fills in a body that is plain text, and returns it without quotes. A value that is the whole
    /// body is inserted unchanged. Any other value is escaped, so that it stays one value.
    fn plain(&self, body: &str, media: &str) -> Result<String, TemplateError> {
        let text: String =
            serde_json::from_str(body).map_err(|why| format!("the body is not JSON: {why}"))?;
        let segments = segments(&text)?;
        let is_alone = segments.len() == 1;
        let mut filled = String::new();
        for segment in segments {
            match segment {
                Segment::Text(plain) => filled += plain,
                Segment::Value(it) if is_alone => filled += &as_text(&self.value_or_empty(it)?),
                Segment::Value(it) => {
                    in_text(&as_text(&self.value_or_empty(it)?), media, &mut filled)
                }
            }
            if filled.len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        Ok(filled)
    }

    /// Fills in a CloudEvent, with texts where it must have texts.
    fn event(&self, body: &str) -> Result<String, TemplateError> {
        let attributes: BTreeMap<Cow<'_, str>, &RawValue> = match serde_json::from_str(body) {
            Ok(attributes) => attributes,
            Err(_) => return self.body(body),
        };
        let is_own =
            attributes.get("source").is_some_and(|it| it.get().starts_with("\"/handfast/"));
        let is_text =
            |name| EVENT_TEXTS.contains(&name) || is_own && OWN_EVENT_TEXTS.contains(&name);
        let mut filled = String::from("{");
        for (name, value) in &attributes {
            if filled.len() > 1 {
                filled.push(',');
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
    /// optional value, which is missing.
    fn string(&self, string: &str) -> Result<Option<Cow<'_, RawValue>>, TemplateError> {
        let string: String =
            serde_json::from_str(string).map_err(|why| format!("the body is not JSON: {why}"))?;
        let segments = segments(&string)?;
        if let [Segment::Value(placeholder)] = segments[..] {
            return self.value(placeholder);
        }
        let mut text = String::new();
        for segment in segments {
            match segment {
                Segment::Text(plain) => text += plain,
                Segment::Value(it) => text += &as_text(&self.value_or_empty(it)?),
            }
            if text.len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        let json = serde_json::value::to_raw_value(&text).expect("a text can be written as JSON");
        Ok(Some(Cow::Owned(json)))
    }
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

fn too_long() -> TemplateError {
    format!("the body exceeds {BODY_BYTES_MAX} bytes").into()
}

#[cfg(test)]
mod tests;
