//! Fills the templates of a call's body as its content type requires: as JSON, as a form, or as a
//! text with a syntax of its own, such as XML.
//!
//! Each type needs other escapes, or a value could change the structure of the document. A run that
//! the first release began keeps that release's rules, so that a repeated call has the same body.

use std::collections::BTreeMap;

use handfast_core::plan::Call;
use handfast_participants::http::{BODY_BYTES_MAX, content::is_json_type};
use handfast_saga::template::{
    BodyType, BodyValue, EmbeddedJson, Placeholder, Segment, TextBody, percent_encoded, segments,
};
use serde_json::value::RawValue;

use super::{
    EVENT_TYPE, PUBLISH, Strictness, TemplateError, Values, form::form_of, has_template,
    put::as_text, too_long,
};

/// The `Content-Type` among these headers. Of several, the last is sent.
pub(super) fn content_type_in(headers: &[(String, String)]) -> Option<&str> {
    let found = headers.iter().rfind(|(name, _)| name.eq_ignore_ascii_case("content-type"));
    found.map(|(_, value)| value.as_str())
}

impl Values<'_> {
    /// The body of a call, whose `headers` are filled in.
    pub(super) fn typed_body(
        &self,
        call: &Call,
        headers: &[(String, String)],
    ) -> Result<String, TemplateError> {
        let own = content_type_in(&call.headers);
        if self.strictness == Strictness::FirstRelease {
            return self.body_of_first_release(&call.body, own);
        }
        let is_for_broker = call.method == PUBLISH;
        let may_have_type = || is_for_broker && call.body.contains("\"headers\":");
        if own == Some(EVENT_TYPE) && (has_template(&call.body) || may_have_type()) {
            return self.event(&call.body, is_for_broker);
        }
        let declared = self.resource_type.or(own).filter(|it| !is_json_type(it));
        let content_type = self.resource_type.or(content_type_in(headers));
        match declared.and(content_type).filter(|_| own != Some(EVENT_TYPE)) {
            Some(content_type) if !call.body.is_empty() => {
                self.body_of_type(&call.body, content_type)
            }
            _ if has_template(&call.body) => self.body(&call.body),
            _ => Ok(call.body.clone()),
        }
    }

    /// A body as the first release wrote it, so that a call that is repeated stays the same.
    fn body_of_first_release(
        &self,
        body: &str,
        content_type: Option<&str>,
    ) -> Result<String, TemplateError> {
        let kind = match content_type {
            Some(it) if body.starts_with('"') && !is_json_type(it) => BodyType::of(it),
            _ if !has_template(body) => return Ok(body.into()),
            Some(EVENT_TYPE) => return self.event(body, false),
            _ => return self.body(body),
        };
        let text = text_of(body)?;
        let segments = segments(&text)?;
        let mut filled = String::new();
        for segment in &segments {
            match *segment {
                Segment::Text(literal) => filled += literal,
                Segment::Value(placeholder) => {
                    let text = self.text_of_first_release(placeholder)?;
                    match kind {
                        BodyType::Form if segments.len() > 1 => filled += &percent_encoded(&text),
                        BodyType::Xml | BodyType::Html if segments.len() > 1 => {
                            filled += &with_entities(&text);
                        }
                        _ => filled += &text,
                    }
                }
            }
            if filled.len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        Ok(filled)
    }

    /// The first release wrote null as that word, and a number as it stands in its JSON.
    pub(super) fn text_of_first_release(
        &self,
        placeholder: Placeholder<'_>,
    ) -> Result<String, TemplateError> {
        let Some(value) = self.value(placeholder)? else { return Ok(String::new()) };
        Ok(if value.get() == "null" { "null".into() } else { as_text(&value).into_owned() })
    }

    /// Fills in a body, given as JSON, whose type is not JSON itself.
    pub(super) fn body_of_type(
        &self,
        body: &str,
        content_type: &str,
    ) -> Result<String, TemplateError> {
        let kind = BodyType::of(content_type);
        if body.starts_with('"') {
            let text = text_of(body)?;
            return match Placeholder::whole(&text) {
                Some(only) => self.whole_body(only, kind),
                None => self.text_body(&segments(&text)?, content_type),
            };
        }
        let json = self.body(body)?;
        if json.starts_with(['{', '[']) { structured_body(json, kind) } else { Ok(json) }
    }

    /// A text that is the whole body is its author's choice of a document, so it is not escaped.
    fn whole_body(&self, only: Placeholder<'_>, kind: BodyType) -> Result<String, TemplateError> {
        let body = match self.value_for_text(only)?.as_deref() {
            Some(value) if value.get().starts_with(['{', '[']) => {
                structured_body(value.get().into(), kind)?
            }
            Some(value) if value.get() == "null" && kind == BodyType::Json => "null".into(),
            Some(value) => as_text(value).into(),
            None => String::new(),
        };
        if body.len() > BODY_BYTES_MAX { Err(too_long()) } else { Ok(body) }
    }

    /// The text of a value that stands within JSON which the author has written into another
    /// value; `None` if it does not.
    pub(super) fn within_json(
        &self,
        json: &EmbeddedJson,
        placeholder: Placeholder<'_>,
    ) -> Result<Option<String>, TemplateError> {
        if !json.is_open() || self.strictness == Strictness::FirstRelease {
            return Ok(None);
        }
        let value = self.value_for_text(placeholder)?;
        let text = value.as_deref().map(as_text).unwrap_or_default();
        if placeholder.is_raw() {
            return Ok(Some(text.into()));
        }
        let written = json.written(body_value(value.as_deref(), &text));
        written.map(Some).map_err(|why| TemplateError::unfit(placeholder, why))
    }

    pub(super) fn text_body(
        &self,
        segments: &[Segment<'_>],
        content_type: &str,
    ) -> Result<String, TemplateError> {
        let is_form = BodyType::of(content_type) == BodyType::Form;
        let escaped = if is_form { self.escape_fields(segments, false)? } else { BTreeMap::new() };
        let mut body = TextBody::new(content_type, &literal_text(segments));
        let may_pass = self.cannot_abort || self.strictness != Strictness::Strict;
        for (at, segment) in segments.iter().enumerate() {
            match *segment {
                Segment::Text(literal) => body.push_literal(literal),
                Segment::Value(_) if escaped.contains_key(&at) => body.push_literal(&escaped[&at]),
                Segment::Value(placeholder) if placeholder.is_raw() => {
                    let text = as_text(&self.value_or_empty(placeholder)?).into_owned();
                    body.push_literal(&if is_form { percent_encoded(&text) } else { text });
                }
                Segment::Value(placeholder) => {
                    let json = self.value_for_text(placeholder)?;
                    let text = json.as_deref().map(as_text).unwrap_or_default();
                    let value = body_value(json.as_deref(), &text);
                    match body.push_value(value, literal_at(segments, at + 1)) {
                        Ok(()) => {}
                        Err(_) if may_pass && !body.has_known_syntax() => body.push_literal(&text),
                        Err(why) => return Err(TemplateError::unfit(placeholder, why)),
                    }
                }
            }
            if body.text().len() > BODY_BYTES_MAX {
                return Err(too_long());
            }
        }
        Ok(body.text().into())
    }
}

/// The author's text at a position, which is empty after the end; `None` for a value.
pub(super) fn literal_at<'t>(segments: &[Segment<'t>], at: usize) -> Option<&'t str> {
    match segments.get(at) {
        Some(Segment::Text(literal)) => Some(*literal),
        Some(Segment::Value(_)) => None,
        None => Some(""),
    }
}

/// The author's text, without the placeholders.
pub(super) fn literal_text(segments: &[Segment<'_>]) -> String {
    let literals = segments.iter().filter_map(|segment| match segment {
        Segment::Text(literal) => Some(*literal),
        Segment::Value(_) => None,
    });
    literals.collect()
}

fn text_of(string: &str) -> Result<String, String> {
    serde_json::from_str(string).map_err(|why| format!("the body is not JSON: {why}"))
}

/// An object or a list, as a body of this type.
fn structured_body(json: String, kind: BodyType) -> Result<String, TemplateError> {
    kind.check_structured(json.starts_with('[')).map_err(String::from)?;
    if kind == BodyType::Form { form_of(&json) } else { Ok(json) }
}

fn with_entities(text: &str) -> String {
    let entities = [('&', "&amp;"), ('<', "&lt;"), ('>', "&gt;"), ('"', "&quot;"), ('\'', "&#39;")];
    entities.iter().fold(text.into(), |text: String, (it, entity)| text.replace(*it, entity))
}

pub(super) fn body_value<'a>(json: Option<&RawValue>, text: &'a str) -> BodyValue<'a> {
    match json.and_then(|json| json.get().bytes().next()) {
        None | Some(b'n') => BodyValue::Null,
        Some(b'"') => BodyValue::Text(text),
        Some(_) => BodyValue::Json(text),
    }
}
