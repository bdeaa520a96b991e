//! Fills the templates of calls, statements and events with outputs and input.
//!
//! An inserted value is not searched for templates again: an output that contains `{{…}}` stays as
//! it is. Values are copied from their JSON unchanged, so that no digit of a number is lost here.
//! Numbers that came through the API have already lost the digits that a 64-bit float does not
//! hold.

mod conditions;
mod events;
mod fields;
mod put;
mod shorten;

use std::{borrow::Cow, collections::BTreeMap};

use handfast_core::{
    plan::Call,
    vote::Proof,
    work::{Param, Sql},
};
use handfast_participants::{
    http::{BODY_BYTES_MAX, content::is_json_type},
    service::check_rendered_call,
    template_value::{OFFSETS, TemplateValue, as_bytes, as_param},
};
use handfast_saga::template::{is_key, strings_in};
use handfast_wire::template::{Name, Piece, pieces};
use serde_json::value::RawValue;

pub(crate) use self::{
    conditions::evaluate,
    events::{fill_events, unescape_events},
    shorten::shorten,
};
use self::{
    fields::Fields,
    put::{as_text, in_destination, in_header, in_path, in_text},
};

/// Longest path or header. Servers refuse longer ones.
const LINE_BYTES_MAX: usize = 8 * 1024;

/// The content type of a message.
pub(crate) const EVENT_TYPE: &str = "application/cloudevents+json";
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
) -> Result<Call, String> {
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
    let something = serde_json::from_str("0").expect("a digit is JSON");
    Values { unknown: Some(something), ..Values::of(input, outputs) }.call(call)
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
) -> Result<(), String> {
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
) -> Result<(), String> {
    let values = Values::of(input, outputs);
    for param in sql.statements.iter_mut().flat_map(|statement| &mut statement.params) {
        let Param::Output(text) = param else { continue };
        let name = Name::parse(text).ok_or_else(|| format!("`{text}` is not a name"))?;
        let value = values.find(&name)?;
        *param = match as_param(value) {
            Param::Bool(_) | Param::Int(_) | Param::Real(_) if as_texts => {
                Param::Text(value.get().into())
            }
            param @ Param::List(_) if has_rows(name.root) => {
                as_bytes(value.get()).map_or(param, Param::Bytes)
            }
            Param::Text(local) if has_rows(name.root) => match values.offset(&name) {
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
    Values::of(input, outputs).line(text, |value, text| {
        text.push_str(&as_text(value));
        Ok(())
    })
}

/// A path with a digit in place of each name, to check it before there are values. An invalid
/// template is returned as it is.
pub(crate) fn example_path(path: &str) -> String {
    let Ok(pieces) = pieces(path) else { return path.into() };
    let text = |piece| match piece {
        Piece::Text(text) => text,
        Piece::Name(_) => "0",
    };
    pieces.into_iter().map(text).collect()
}

fn has_template(text: &str) -> bool {
    text.contains("{{")
}

/// The values that templates can use.
struct Values<'a> {
    /// JSON; empty if there is none.
    input: &'a str,
    /// The outputs as JSON, by the names of the branches; empty if there is none.
    outputs: &'a [(String, Proof)],
    /// Replaces the output of any other branch, if given.
    unknown: Option<&'a RawValue>,
    fields: Fields<'a>,
}

impl<'a> Values<'a> {
    fn of(input: &'a str, outputs: &'a [(String, Proof)]) -> Self {
        Self { input, outputs, unknown: None, fields: Fields::default() }
    }

    fn call(&self, call: &Call) -> Result<Call, String> {
        let mut rendered = call.clone();
        if call.method == PUBLISH {
            rendered.path = self.line(&call.path, in_destination)?;
            if rendered.path.len() > DESTINATION_BYTES_MAX {
                return Err(format!("`to` exceeds {DESTINATION_BYTES_MAX} bytes"));
            }
        } else if has_template(&call.path) {
            rendered.path = self.line(&call.path, in_path)?;
        }
        for (_, text) in rendered.headers.iter_mut().filter(|(_, text)| has_template(text)) {
            *text = self.line(text, in_header)?;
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
        Ok(rendered)
    }

    fn find(&self, name: &Name<'_>) -> Result<&'a RawValue, String> {
        let missing = || format!("`{{{{{name}}}}}` is missing");
        let text = match name.root {
            Name::INPUT => self.input,
            branch => {
                let output = self.outputs.iter().find(|(of, _)| of == branch);
                match (output, self.unknown) {
                    (None, Some(something)) => return Ok(something),
                    (output, _) => output.map_or("", |(_, output)| output.0.as_str()),
                }
            }
        };
        let whole = self.fields.whole(text).ok_or_else(missing)?;
        let value =
            name.path.iter().try_fold(whole, |at, part| self.fields.get(at, part).ok_or(at));
        match value {
            Ok(last) | Err(last) if shorten::is_partial(last) => Err(shorten::not_kept(name)),
            value => value.map_err(|_| missing()),
        }
    }

    /// The UTC offset of a value in rows, if it is known; `None` if its column is no `TIMESTAMP`.
    fn offset(&self, name: &Name<'_>) -> Option<Option<String>> {
        let (row, column) = match name.path[..] {
            [column] => ("0", column),
            ["rows", row, column] => (row, column),
            _ => return None,
        };
        let offsets = self.find(&Name { root: name.root, path: vec![OFFSETS, column] }).ok()?;
        let offset = self.fields.get(offsets, row);
        Some(offset.and_then(|offset| serde_json::from_str(offset.get()).ok()))
    }

    /// Fills in a path or header. `put` writes a value into it, or says why the value does not fit.
    fn line(
        &self,
        line: &str,
        put: fn(&RawValue, &mut String) -> Result<(), &'static str>,
    ) -> Result<String, String> {
        let mut filled = String::new();
        for piece in pieces(line)? {
            match piece {
                Piece::Text(text) => filled += text,
                Piece::Name(name) => {
                    let value = self.find(&name)?;
                    put(value, &mut filled).map_err(|why| format!("`{{{{{name}}}}}` is {why}"))?;
                }
            }
            if filled.len() > LINE_BYTES_MAX {
                return Err(format!(
                    "`{line}` exceeds {LINE_BYTES_MAX} bytes once its values are filled in"
                ));
            }
        }
        Ok(filled)
    }

    /// Fills in the strings of a JSON body. Everything else in it, keys too, stays as it is.
    fn body(&self, body: &str) -> Result<String, String> {
        let mut filled = String::with_capacity(2 * body.len());
        let mut rest = 0;
        for place in strings_in(body) {
            filled += &body[rest..place.start];
            rest = place.end;
            match &body[place.clone()] {
                string if has_template(string) && !is_key(body, &place) => {
                    self.string(string, &mut filled)?;
                }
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
    fn plain(&self, body: &str, media: &str) -> Result<String, String> {
        let text: String =
            serde_json::from_str(body).map_err(|why| format!("the body is not JSON: {why}"))?;
        let pieces = pieces(&text)?;
        let is_alone = pieces.len() == 1;
        let mut filled = String::new();
        for piece in pieces {
            match piece {
                Piece::Text(plain) => filled += plain,
                Piece::Name(name) if is_alone => filled += &as_text(self.find(&name)?),
                Piece::Name(name) => in_text(&as_text(self.find(&name)?), media, &mut filled),
            }
            if filled.len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        Ok(filled)
    }

    /// Fills in a CloudEvent, with texts where it must have texts.
    fn event(&self, body: &str) -> Result<String, String> {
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
                false => filled += &self.body(value.get())?,
            }
        }
        filled.push('}');
        if filled.len() > BODY_BYTES_MAX {
            return Err(too_long());
        }
        Ok(filled)
    }

    fn attribute(&self, name: &str, value: &RawValue) -> Result<String, String> {
        let put = |value: &RawValue, text: &mut String| match as_text(value) {
            _ if value.get() == "null" => Err("null, and is used in an event's attribute"),
            filled => {
                text.push_str(&filled);
                Ok(())
            }
        };
        let text = self.line(&as_text(value), put)?;
        if text.is_empty() {
            return Err(format!("the event's `{name}` is empty"));
        }
        Ok(serde_json::to_string(&text).expect("a text can be written as JSON"))
    }

    /// Fills in a string of the body, given with its quotes.
    fn string(&self, string: &str, filled: &mut String) -> Result<(), String> {
        let string: String =
            serde_json::from_str(string).map_err(|why| format!("the body is not JSON: {why}"))?;
        let pieces = pieces(&string)?;
        if let [Piece::Name(name)] = &pieces[..] {
            *filled += self.find(name)?.get();
            return Ok(());
        }
        let mut text = String::new();
        for piece in pieces {
            match piece {
                Piece::Text(plain) => text += plain,
                Piece::Name(name) => text += &as_text(self.find(&name)?),
            }
            if text.len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        *filled += &serde_json::to_string(&text).expect("a text can be written as JSON");
        Ok(())
    }
}

fn too_long() -> String {
    format!("the body exceeds {BODY_BYTES_MAX} bytes")
}

#[cfg(test)]
mod tests;
