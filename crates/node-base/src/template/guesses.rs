//! Keeps an inserted value from changing the syntax around it, in two cases that can only be
//! guessed from the whole template of a field. One is a query language, such as GraphQL, in a URL
//! or a form, where values are escaped. The other is a JSON list such as `ids=[{{input.id}}]`,
//! where a text that would add items is refused.
//!
//! These are guesses on which stored definitions rely, and this module gets no new case. A
//! template states its meaning with `json(x)` or `raw(x)`.

use std::collections::BTreeMap;

use handfast_participants::http::BODY_BYTES_MAX;
use handfast_saga::template::{
    EmbeddedJson, Placeholder, Segment, TextBody, is_graphql, percent_encoded,
};
use percent_encoding::percent_decode_str;
use serde_json::value::RawValue;

use super::{
    Strictness, TemplateError, Values,
    put::as_text,
    too_long,
    typed_body::{body_value, literal_at, literal_text},
};

const ADDS_ITEMS: &str = "a text that would add items to the list around it: put quotes around \
                          it, or make the items from a list with `join`";

/// A field of a query or a form.
#[derive(Default)]
struct Field<'t> {
    /// The decoded text before each value, the value, and its position in the whole template.
    values: Vec<(String, Placeholder<'t>, usize)>,
    /// The decoded text after the last value.
    end: String,
}

impl Field<'_> {
    /// Its name, and the template of its value; `None` unless only the latter has placeholders.
    fn split(&self) -> Option<(&str, Vec<Segment<'_>>)> {
        let (name, start) = self.values.first()?.0.split_once('=')?;
        let pairs =
            self.values.iter().flat_map(|(text, it, _)| [Segment::Text(text), Segment::Value(*it)]);
        let mut segments = vec![Segment::Text(start)];
        segments.extend(pairs.skip(1).chain([Segment::Text(&self.end)]));
        segments.retain(|it| *it != Segment::Text(""));
        Some((name, segments))
    }
}

/// The fields of a form, or of the query of a path.
fn fields_of<'t>(segments: &[Segment<'t>], mut is_in_path: bool) -> Vec<Field<'t>> {
    let mut fields = Vec::new();
    let mut field = Field::default();
    for (at, segment) in segments.iter().enumerate() {
        let text = match *segment {
            Segment::Text(text) if is_in_path => text.split_once('?').map(|(_, query)| query),
            Segment::Text(text) => Some(text),
            Segment::Value(_) if is_in_path => None,
            Segment::Value(it) => {
                field.values.push((std::mem::take(&mut field.end), it, at));
                None
            }
        };
        let Some(text) = text else { continue };
        is_in_path = false;
        for (number, part) in text.split('&').enumerate() {
            if number > 0 {
                fields.push(std::mem::take(&mut field));
            }
            field.end.push_str(&percent_decode_str(&part.replace('+', " ")).decode_utf8_lossy());
        }
    }
    fields.extend((!is_in_path).then_some(field));
    fields
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<&RawValue>(text).is_ok()
}

impl Values<'_> {
    /// Checks the fields of a form, or of the query of a path. Returns the values that stand within
    /// a query language, escaped and percent-encoded, by their positions among the segments.
    pub(super) fn escape_fields(
        &self,
        segments: &[Segment<'_>],
        is_path: bool,
    ) -> Result<BTreeMap<usize, String>, TemplateError> {
        let mut escaped = BTreeMap::new();
        if self.strictness == Strictness::FirstRelease {
            return Ok(escaped);
        }
        for field in fields_of(segments, is_path) {
            let Some((name, template)) = field.split() else { continue };
            self.check_list(&template)?;
            let positions = field.values.iter().map(|(.., at)| *at);
            if name == "query" && is_graphql(&literal_text(&template)) {
                escaped.extend(positions.zip(self.in_graphql(&template)?));
            } else if matches!(name, "query" | "match[]") {
                let values = positions.zip(self.in_query_strings(&template)?);
                escaped.extend(values.filter_map(|(at, value)| Some((at, value?))));
            }
        }
        Ok(escaped)
    }

    /// Each value of a query such as `up{job="a"}`; `None` for one that needs no escapes there.
    fn in_query_strings(
        &self,
        segments: &[Segment<'_>],
    ) -> Result<Vec<Option<String>>, TemplateError> {
        let mut query = EmbeddedJson::of_query(&literal_text(segments));
        let mut values = Vec::new();
        let mut bytes = 0;
        for segment in segments {
            match *segment {
                Segment::Text(literal) => query.read(literal),
                Segment::Value(it) => {
                    let value = self.within_json(&query, it)?.map(|text| percent_encoded(&text));
                    bytes += value.as_ref().map_or(0, String::len);
                    values.push(value);
                }
            }
            if bytes > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        Ok(values)
    }

    fn in_graphql(&self, segments: &[Segment<'_>]) -> Result<Vec<String>, TemplateError> {
        let mut query = TextBody::new("application/graphql", "");
        let mut values = Vec::new();
        for (at, segment) in segments.iter().enumerate() {
            match *segment {
                Segment::Text(literal) => query.push_literal(literal),
                Segment::Value(it) => {
                    let json = self.value_for_text(it)?;
                    let start = query.text().len();
                    let text = json.as_deref().map(as_text).unwrap_or_default();
                    let value = body_value(json.as_deref(), &text);
                    if it.is_raw() {
                        query.push_literal(&text);
                    } else {
                        let pushed = query.push_value(value, literal_at(segments, at + 1));
                        pushed.map_err(|why| TemplateError::unfit(it, why))?;
                    }
                    values.push(percent_encoded(&query.text()[start..]));
                }
            }
            if query.text().len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        Ok(values)
    }

    /// Refuses a text that becomes several items of a list. `[{{tag}}]` may as well be an ordinary
    /// text, so it counts as a list only if the result is JSON.
    pub(super) fn check_list(&self, segments: &[Segment<'_>]) -> Result<(), TemplateError> {
        let may_be_list = matches!(segments, [Segment::Text(first), .., Segment::Text(last)]
            if first.trim_start().starts_with('[') && last.trim_end().ends_with(']'));
        if !may_be_list || self.strictness == Strictness::FirstRelease {
            return Ok(());
        }
        let mut list = String::new();
        let mut embedded = EmbeddedJson::default();
        let mut several = None;
        for segment in segments {
            match *segment {
                Segment::Text(literal) => {
                    embedded.read(literal);
                    list += literal;
                }
                Segment::Value(it) => match self.within_json(&embedded, it)? {
                    Some(escaped) => list += &escaped,
                    None => {
                        let text = as_text(&self.value_or_empty(it)?).into_owned();
                        let is_meant = it.is_raw()
                            || matches!(it.expression(), Ok(Some(it)) if it.is_joined_list());
                        if text.contains([',', '"', '[', ']']) && !is_json(&text) && !is_meant {
                            several = several.or(Some(it));
                        }
                        list += &text;
                    }
                },
            }
            if list.len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        let several = several.filter(|_| is_json(&list));
        several.map_or(Ok(()), |it| Err(TemplateError::unfit(it, ADDS_ITEMS)))
    }
}
