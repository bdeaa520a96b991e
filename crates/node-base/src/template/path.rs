//! Fills the templates in the path and query of an HTTP call.
//!
//! Values are percent-encoded, and an empty value is refused in the path, so that a value cannot
//! make the call address something else. A query parameter whose optional value is missing is left
//! out. A path may also begin with the `Location` of an earlier response, which is encoded already.

use handfast_saga::{
    response_name,
    template::{FormFields, Placeholder, Segment, percent_encoded, segments},
};

use super::{
    LINE_BYTES_MAX, TemplateError, Values, line_too_long,
    put::{as_text, check_in_path},
    used::is_location_read,
};

impl Values<'_> {
    /// Fills in a path. It may begin with the `location` of a response, which is a path itself.
    pub(super) fn path(&self, path: &str) -> Result<String, TemplateError> {
        let first = path.split_inclusive("}}").next().unwrap_or_default();
        let Some(location) = Placeholder::whole(first).filter(|it| it.is_location()) else {
            return self.path_with_values(path);
        };
        let start = match self.value(location)?.map(|value| as_text(&value).into_owned()) {
            Some(start) if start.starts_with('/') => start,
            _ if self.unknown.is_some() => "/0".into(),
            _ => {
                let why = "the response has no `Location` within the resource's address";
                return Err(TemplateError::of(location, format!("`{location}` is missing: {why}")));
            }
        };
        let rest = self.path_with_values(&path[first.len()..])?;
        // Both may have a query, and what is added to the path must not end up in it.
        Ok(match (start.split_once('?'), rest.split_once('?').unwrap_or((&rest, ""))) {
            (Some((path, query)), (more, more_query)) if rest.starts_with(['/', '?']) => {
                let separator = if more_query.is_empty() { "" } else { "&" };
                [path, more, "?", query, separator, more_query].concat()
            }
            _ => start + &rest,
        })
    }

    fn path_with_values(&self, template: &str) -> Result<String, TemplateError> {
        let segments = segments(template)?;
        let escaped = self.escape_fields(&segments, true)?;
        let mut filled = String::new();
        let mut segments = segments.into_iter().enumerate().peekable();
        let mut query = FormFields::default();
        while let Some((at, segment)) = segments.next() {
            match segment {
                Segment::Text(text) => {
                    // The first field begins after the `?`.
                    query.read(&text.replacen('?', "&", usize::from(!filled.contains('?'))));
                    filled += text;
                }
                Segment::Value(_) if escaped.contains_key(&at) => filled += &escaped[&at],
                Segment::Value(it) => {
                    let in_json = query.open_json().map(|json| self.within_json(json, it));
                    match in_json.transpose()?.flatten() {
                        Some(text) => filled += &percent_encoded(&text),
                        None => match self.in_path(it, filled.contains('?'))? {
                            Some(text) => filled += &text,
                            None => {
                                let next = segments.peek_mut().map(|(_, next)| next);
                                leave_parameter_out(&mut filled, next);
                                query = FormFields::default();
                            }
                        },
                    }
                }
            }
            if filled.len() > LINE_BYTES_MAX {
                return Err(line_too_long(template));
            }
        }
        Ok(filled)
    }

    /// A value as it is written into a path; `None` if it is an optional one that a query lacks.
    fn in_path(
        &self,
        placeholder: Placeholder<'_>,
        is_in_query: bool,
    ) -> Result<Option<String>, TemplateError> {
        let unfit = |why| TemplateError::unfit(placeholder, why);
        let may_be_empty = is_in_query && placeholder.is_optional();
        let text = match self.value_for_text(placeholder)? {
            None if may_be_empty => return Ok(None),
            Some(value) if may_be_empty && value.get() == "null" => return Ok(None),
            None => return Err(unfit("missing or null, and is used in a path")),
            Some(value) if may_be_empty && value.get() == "\"\"" => String::new(),
            Some(value) => check_in_path(&value).map(|()| as_text(&value).into()).map_err(unfit)?,
        };
        Ok(Some(match text.contains('%') && self.is_part_of_location(placeholder, &text) {
            true => with_escapes_kept(&text),
            false => percent_encoded(&text),
        }))
    }

    /// Whether a text was cut from an address that a response has given, and so is encoded already.
    /// A whole address that is passed as a value is encoded once more, as any other text.
    fn is_part_of_location(&self, placeholder: Placeholder<'_>, text: &str) -> bool {
        let Ok(Some(expression)) = placeholder.expression() else { return false };
        let locations = || expression.response_reads().iter().filter(|it| is_location_read(it));
        let is_in_response = |step: &str| {
            let name = response_name(step);
            self.outputs.iter().any(|(of, response)| *of == name && response.0.contains(text))
        };
        let reads_nothing_else = locations().count() == expression.reads().len();
        !text.contains('/')
            && !expression.decodes_urls()
            && locations().any(|read| reads_nothing_else || is_in_response(&read.root))
    }
}

/// As [`percent_encoded`], but what is encoded stays as it is.
fn with_escapes_kept(text: &str) -> String {
    let mut parts = text.split('%');
    let first = percent_encoded(parts.next().unwrap_or_default());
    parts.fold(first, |encoded, part| {
        let is_escape = part.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
        encoded + if is_escape { "%" } else { "%25" } + &percent_encoded(part)
    })
}

/// Removes the `name=` at the end of a query, if the missing value was all of that parameter.
fn leave_parameter_out(filled: &mut String, next: Option<&mut Segment<'_>>) {
    let start = filled.rfind(['?', '&']).filter(|start| {
        filled[*start..].split_once('=').is_some_and(|(_, value)| value.is_empty())
    });
    match (start, next) {
        (Some(start), None) => filled.truncate(start),
        (Some(start), Some(Segment::Text(next))) if next.starts_with('&') => {
            filled.truncate(start + 1);
            *next = &next[1..];
        }
        _ => {}
    }
}
