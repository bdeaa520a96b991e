//! Fills the `{{…}}` placeholders in the calls, SQL parameters and events of a transaction with its
//! input and the outputs of earlier steps.
//!
//! The coordinator calls `render` or `fill` just before it sends a step. It calls the functions
//! `check…` earlier, so that a step that could never be sent is refused before other steps have had
//! effects.
//!
//! An inserted value is not searched for templates again: an output that contains `{{…}}` stays as
//! it is. Values are copied from their JSON, so no digit of a number is lost here, although numbers
//! that came through the API have already lost the digits that a 64-bit float does not hold.

pub mod broker_message;
mod conditions;
mod error;
mod events;
mod fields;
mod form;
mod guesses;
mod json_body;
mod path;
mod put;
mod shorten;
mod strictness;
mod typed_body;
mod used;
mod values;

use std::borrow::Cow;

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
use handfast_saga::template::{EmbeddedJson, Placeholder, Segment, segments};
use serde_json::value::{RawValue, to_raw_value};

pub use self::events::unescape_events;
pub use self::{
    conditions::{check_meaning_of_condition, evaluate, value_of},
    error::TemplateError,
    events::fill_events,
    shorten::{partial_item, reads_the_same, shorten},
    strictness::Strictness,
    used::{PlanReads, may_use_responses, reads_location},
};
use self::{
    fields::Fields,
    put::{as_text, in_destination, in_header, in_header_of_first_release},
    typed_body::content_type_in,
    values::Values,
};
pub use crate::template::broker_message::EVENT_TYPE;
use crate::template::broker_message::{MessageForm, check_values};

/// Longest path or header. Servers refuse longer ones.
const LINE_BYTES_MAX: usize = 8 * 1024;

/// The method of a call that publishes a message. Its path is the destination.
pub const PUBLISH: &str = "PUBLISH";
/// The longest destination.
const DESTINATION_BYTES_MAX: usize = 256;

/// The circumstances of a call that affect how its body is written.
#[derive(Clone, Copy, Default)]
pub struct CallTerms<'a> {
    /// The `Content-Type` among the resource's headers.
    pub resource_type: Option<&'a str>,
    /// Whether the transaction can no longer abort, so that refusing the call would block it. A
    /// body of an unknown type then takes any text.
    pub cannot_abort: bool,
}

/// Fills in the templates of a call.
///
/// In a path, a value is percent-encoded. If a string of the body is nothing but one template, the
/// value itself replaces it; elsewhere a value is inserted as text. If the body is a JSON string,
/// but its content type is not JSON, the text of that string becomes the body, with its values
/// escaped.
///
/// # Errors
/// Says what is missing or does not fit. The call must not be made then.
pub fn render(
    call: &Call,
    input: &str,
    outputs: &[(String, Proof)],
) -> Result<Call, TemplateError> {
    render_with(call, (input, outputs), CallTerms::default())
}

/// As [`render`], for a call that is sent now.
///
/// # Errors
/// As for [`render`].
pub fn render_with(
    call: &Call,
    (input, outputs): (&str, &[(String, Proof)]),
    CallTerms { resource_type, cannot_abort }: CallTerms<'_>,
) -> Result<Call, TemplateError> {
    Values { resource_type, cannot_abort, ..Values::of(input, outputs) }.call(call)
}

/// Checks only that the values of a later call keep their meaning: that no amounts are joined, and
/// that the body's type can hold them. A value that is missing does not count.
///
/// # Errors
/// Says which value does not fit.
pub fn check_meaning(
    call: &Call,
    values: (&str, &[(String, Proof)]),
    resource_type: Option<&str>,
) -> Result<(), String> {
    if let Some(sql) = &call.sql {
        return check_meaning_of_parameters(sql, values);
    }
    // Most calls need not be filled in twice.
    let has_type = resource_type.or(content_type_in(&call.headers)).is_some();
    let is_at_risk =
        has_type && !call.body.is_empty() || may_use_amounts(call) || may_embed_json(call);
    let fill = |strictness| {
        Values { strictness, resource_type, ..Values::foreseen(values.0, values.1) }.call(call)
    };
    match is_at_risk.then(|| fill(Strictness::among(values.1))) {
        Some(Err(why)) if fill(Strictness::FirstRelease).is_ok() => Err(why.into()),
        _ => Ok(()),
    }
}

/// Whether [`check_meaning`] may refuse a call, by its templates alone.
pub fn may_change_meaning(call: &Call) -> bool {
    let has_other_type = content_type_in(&call.headers).is_some_and(|it| !is_json_type(it));
    (has_other_type || call.body.starts_with('"')) && has_template(&call.body)
        || may_use_amounts(call)
        || may_embed_json(call)
}

/// Whether a template may stand within GraphQL, or within JSON that is written into a string, a
/// header or a query.
fn may_embed_json(call: &Call) -> bool {
    let has_any =
        |text: &str, signs: &[&str]| has_template(text) && signs.iter().any(|it| text.contains(it));
    has_any(&call.body, &["\\\"", "\"query\":", "\"["])
        || has_any(&call.path, &["\"", "%22", "query=", "=[", "=%5B", "=%5b"])
        || call.headers.iter().any(|(_, text)| has_any(text, &["\"", "["]))
}

/// As [`check_meaning`], for statements.
///
/// # Errors
/// Says which value does not fit.
pub fn check_meaning_of_parameters(
    sql: &Sql,
    (input, outputs): (&str, &[(String, Proof)]),
) -> Result<(), String> {
    let value = |text, strictness| {
        Values { strictness, ..Values::foreseen(input, outputs) }.value(Placeholder(text)).map(drop)
    };
    let mut params = sql.statements.iter().flat_map(|statement| &statement.params);
    params.try_for_each(|param| match param {
        Param::Output(text) if has_operator_for_amounts(text) => {
            match value(text, Strictness::among(outputs)) {
                Err(why) if value(text, Strictness::FirstRelease).is_ok() => Err(why.into()),
                _ => Ok(()),
            }
        }
        _ => Ok(()),
    })
}

fn may_use_amounts(call: &Call) -> bool {
    let texts = call.headers.iter().map(|(_, text)| text).chain([&call.path, &call.body]);
    let texts = texts.filter(|text| has_template(text));
    let starts = texts.flat_map(|text| text.split("{{").skip(1));
    let in_texts = starts.filter_map(|rest| rest.split("}}").next());
    let statements = call.sql.iter().flat_map(|sql| &sql.statements);
    let in_params = statements.flat_map(|it| &it.params).filter_map(|param| match param {
        Param::Output(text) => Some(text.as_str()),
        _ => None,
    });
    in_texts.chain(in_params).any(has_operator_for_amounts)
}

/// Whether an expression may join or compare texts.
pub fn has_operator_for_amounts(text: &str) -> bool {
    ["+", "==", "!=", " in", "in "].iter().any(|operator| text.contains(operator))
}

/// Checks a call that is made later, with the input and the outputs that exist already. Outputs
/// that do not exist yet are assumed to fit.
///
/// # Errors
/// Says why the call could never be made.
pub fn check(call: &Call, input: &str, outputs: &[(String, Proof)]) -> Result<(), String> {
    // The limits of HTTP do not apply to the header with its terms.
    if call.method == handfast_saga::START {
        return foresee(call, input, outputs).map(drop);
    }
    let has_nothing_to_fill = (call.body.is_empty() || content_type_in(&call.headers).is_none())
        && !has_template(&call.body)
        && !has_template(&call.path)
        && !call.headers.iter().any(|(_, text)| has_template(text));
    if has_nothing_to_fill && call.method != PUBLISH {
        return check_rendered_call(call);
    }
    let call = foresee(call, input, outputs)?;
    if call.method == PUBLISH { Ok(()) } else { check_rendered_call(&call) }
}

/// As [`render`], with one digit in place of each output that does not exist yet.
///
/// # Errors
/// Says why the call could never be made.
pub fn foresee(call: &Call, input: &str, outputs: &[(String, Proof)]) -> Result<Call, String> {
    Ok(Values::foreseen(input, outputs).call(call)?)
}

/// As [`check`], for statements.
///
/// # Errors
/// Says what is missing.
pub fn check_parameters(sql: &Sql, input: &str, outputs: &[(String, Proof)]) -> Result<(), String> {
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
pub fn fill(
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
pub fn fill_from_rows(
    sql: &mut Sql,
    (input, outputs): (&str, &[(String, Proof)]),
    as_texts: bool,
    has_rows: impl Fn(&str) -> bool,
) -> Result<(), TemplateError> {
    let values = Values::of(input, outputs);
    for param in sql.statements.iter_mut().flat_map(|statement| &mut statement.params) {
        let Param::Output(text) = param else { continue };
        let placeholder = Placeholder(text);
        let Some(value) = values.value_for_text(placeholder)? else {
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
pub fn text(text: &str, input: &str, outputs: &[(String, Proof)]) -> Result<String, String> {
    Ok(Values::of(input, outputs).line(text, |value, text| {
        text.push_str(&as_text(value));
        Ok(())
    })?)
}

/// A path with a digit in place of each name, to check it before there are values. An invalid
/// template is returned as it is.
pub fn example_path(path: &str) -> String {
    let Some(Ok(segments)) = has_template(path).then(|| segments(path)) else { return path.into() };
    let text = |(at, segment)| match segment {
        Segment::Text(text) => text,
        Segment::Value(first) if at == 0 && first.is_location() => "/0",
        Segment::Value(_) => "0",
    };
    segments.into_iter().enumerate().map(text).collect()
}

fn has_template(text: &str) -> bool {
    // In a short text, to look for one byte is several times as quick.
    text.contains('{') && text.contains("{{")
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
            let is_strict = self.strictness == Strictness::Strict;
            let put = if is_strict { in_header } else { in_header_of_first_release };
            let is_left_out = |value: &RawValue| is_strict && value.get() == "null";
            for (name, text) in &call.headers {
                let is_absent =
                    |whole| self.value(whole).is_ok_and(|it| it.as_deref().is_none_or(is_left_out));
                if !Placeholder::whole(text).is_some_and(is_absent) {
                    let value = self.line(text, put).map_err(|error| error.in_header(name))?;
                    rendered.headers.push((name.clone(), value));
                }
            }
        }
        rendered.body = self.typed_body(call, &rendered.headers)?;
        if call.method == PUBLISH
            && let Some((form, event)) = MessageForm::split(&rendered.body)
        {
            check_values(&form.write(event, None))?;
        }
        Ok(rendered)
    }

    /// Fills in a header or another line. `put` writes a value, or says why it does not fit.
    fn line(
        &self,
        line: &str,
        put: fn(&RawValue, &mut String) -> Result<(), &'static str>,
    ) -> Result<String, TemplateError> {
        let mut filled = String::new();
        let mut embedded = EmbeddedJson::default();
        let segments = segments(line)?;
        self.check_list(&segments)?;
        for segment in segments {
            match segment {
                Segment::Text(text) => {
                    embedded.read(text);
                    filled += text;
                }
                Segment::Value(placeholder) => {
                    let value = match self.within_json(&embedded, placeholder)? {
                        Some(text) => Cow::Owned(to_raw_value(&text).expect("a text is JSON")),
                        None => self.value_or_empty(placeholder)?,
                    };
                    put(&value, &mut filled)
                        .map_err(|why| TemplateError::unfit(placeholder, why))?;
                }
            }
            if filled.len() > LINE_BYTES_MAX {
                return Err(line_too_long(line));
            }
        }
        Ok(filled)
    }
}

fn line_too_long(line: &str) -> TemplateError {
    TemplateError::TooLong(format!(
        "`{line}` exceeds {LINE_BYTES_MAX} bytes once its values are filled in"
    ))
}

fn too_long() -> TemplateError {
    format!("the body exceeds {BODY_BYTES_MAX} bytes").into()
}

#[cfg(test)]
mod tests;
