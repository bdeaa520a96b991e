//! Fills in a body as its content type needs it: as JSON, as a form, or as a text with a syntax.

use handfast_core::plan::Call;
use handfast_participants::http::{BODY_BYTES_MAX, content::is_json_type};
use handfast_saga::template::{BodyType, BodyValue, Placeholder, Segment, TextBody, segments};
use serde_json::value::RawValue;

use super::{
    EVENT_TYPE, PUBLISH, TemplateError, Values, form::form_of, has_template, put::as_text,
    too_long, values::Checked,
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
        let is_for_broker = call.method == PUBLISH;
        let may_have_type = || is_for_broker && call.body.contains("\"headers\":");
        if own == Some(EVENT_TYPE) && (has_template(&call.body) || may_have_type()) {
            return self.event(&call.body, is_for_broker);
        }
        let declared = self.resource_type.or(own).filter(|it| !is_json_type(it));
        let content_type = self.resource_type.or(content_type_in(headers));
        match declared.and(content_type).filter(|_| own != Some(EVENT_TYPE)) {
            Some(content_type) if !call.body.is_empty() => {
                self.body_of_type(&call.body, content_type, own == Some(content_type))
            }
            _ if has_template(&call.body) => self.body(&call.body),
            _ => Ok(call.body.clone()),
        }
    }

    /// Fills in a body, given as JSON, whose type is not JSON itself. `is_type_fixed`: the type was
    /// known when the run began.
    pub(super) fn body_of_type(
        &self,
        body: &str,
        content_type: &str,
        is_type_fixed: bool,
    ) -> Result<String, TemplateError> {
        let kind = BodyType::of(content_type);
        if body.starts_with('"') {
            let text: String =
                serde_json::from_str(body).map_err(|why| format!("the body is not JSON: {why}"))?;
            return match Placeholder::whole(&text) {
                Some(only) => self.whole_body(only, kind),
                None => self.text_body(&segments(&text)?, content_type, is_type_fixed),
            };
        }
        let json = self.body(body)?;
        if !json.starts_with(['{', '[']) {
            return Ok(json);
        }
        if self.unknown.is_some() && self.checked == Checked::Nothing {
            kind.check_structured(json.starts_with('[')).map_err(String::from)?;
        }
        self.in_form_if_needed(json, kind)
    }

    /// A value that is the whole body is its author's choice of a document, so it is not escaped.
    fn whole_body(&self, only: Placeholder<'_>, kind: BodyType) -> Result<String, TemplateError> {
        let value = self.value_for_text(only)?;
        match value.as_deref() {
            Some(object) if object.get().starts_with('{') => {
                self.in_form_if_needed(object.get().into(), kind)
            }
            Some(value) if value.get() != "null" || kind == BodyType::Json => {
                let text = if value.get() == "null" { "null".into() } else { as_text(value) };
                if text.len() > BODY_BYTES_MAX { Err(too_long()) } else { Ok(text.into()) }
            }
            _ => Ok(String::new()),
        }
    }

    fn in_form_if_needed(&self, json: String, kind: BodyType) -> Result<String, TemplateError> {
        let is_needed = kind == BodyType::Form && self.checked != Checked::Everything;
        if is_needed { form_of(&json) } else { Ok(json) }
    }

    fn text_body(
        &self,
        segments: &[Segment<'_>],
        content_type: &str,
        is_type_fixed: bool,
    ) -> Result<String, TemplateError> {
        let literal_at = |at: usize| match segments.get(at) {
            Some(Segment::Text(literal)) => Some(*literal),
            Some(Segment::Value(_)) => None,
            None => Some(""),
        };
        let template: String = (0..segments.len()).filter_map(literal_at).collect();
        // In these types, a value that is refused has never arrived as it was given.
        let never_fits = [BodyType::Xml, BodyType::Html, BodyType::Multipart];
        let may_pass = is_type_fixed && !never_fits.contains(&BodyType::of(content_type))
            || self.checked == Checked::Everything;
        let mut body = TextBody::new(content_type, &template);
        for (at, segment) in segments.iter().enumerate() {
            match *segment {
                Segment::Text(literal) => body.push_literal(literal),
                Segment::Value(placeholder) => {
                    let json = self.value_for_text(placeholder)?;
                    let text = json.as_deref().map(as_text).unwrap_or_default();
                    let value = body_value(json.as_deref(), &text);
                    match body.push_value(value, literal_at(at + 1)) {
                        Ok(()) => {}
                        Err(_) if may_pass && self.is_checked(placeholder) => {
                            body.push_literal(&text);
                        }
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

fn body_value<'a>(json: Option<&RawValue>, text: &'a str) -> BodyValue<'a> {
    match json.and_then(|json| json.get().bytes().next()) {
        None | Some(b'n') => BodyValue::Null,
        Some(b'"') => BodyValue::Text(text),
        Some(_) => BodyValue::Json(text),
    }
}
