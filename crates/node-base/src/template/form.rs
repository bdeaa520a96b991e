//! Encodes a JSON object as `application/x-www-form-urlencoded`, for a call whose content type asks
//! for a form. `typed_body.rs` calls it.
//!
//! Forms have no standard for nested values, so these are written with brackets, as Stripe, Rails
//! and PHP read them: `card[number]=4242&tags[]=a&items[0][price]=5`.

use std::collections::BTreeMap;

use handfast_participants::http::BODY_BYTES_MAX;
use handfast_saga::template::{percent_encoded, without_exponent};
use serde_json::value::RawValue;

use super::{TemplateError, put::as_text, too_long};

/// The most levels of objects and lists.
const DEPTH_MAX: usize = 32;

/// The form of an object. A field that is null, or an empty list or object, is left out.
pub(super) fn form_of(object: &str) -> Result<String, TemplateError> {
    let mut form = String::new();
    for (name, value) in fields_of(object)? {
        write(&name, value, DEPTH_MAX, &mut form)?;
    }
    Ok(form)
}

fn fields_of(object: &str) -> Result<BTreeMap<String, &RawValue>, String> {
    let mut fields: BTreeMap<String, &RawValue> = serde_json::from_str(object)
        .map_err(|_| "the body of a form must be an object or a text".to_owned())?;
    fields.retain(|_, value| value.get() != "null");
    Ok(fields)
}

fn write(
    name: &str,
    value: &RawValue,
    levels: usize,
    form: &mut String,
) -> Result<(), TemplateError> {
    let unfit = |why: &str| {
        // The rest of the name may be a user's text.
        let field = name.split('[').next().unwrap_or_default();
        TemplateError::Other(format!("the form's field `{field}` {why}"))
    };
    let is_nested = |value: &RawValue| value.get().starts_with(['{', '[']);
    if is_nested(value) && levels == 0 {
        return Err(unfit(&format!("has more than {DEPTH_MAX} levels")));
    }
    if value.get().starts_with('{') {
        for (key, value) in fields_of(value.get())? {
            if key.is_empty() || key.contains(['[', ']']) {
                return Err(unfit("has a key that is empty or has a bracket"));
            }
            write(&format!("{name}[{key}]"), value, levels - 1, form)?;
        }
    } else if value.get().starts_with('[') {
        let items: Vec<&RawValue> =
            serde_json::from_str(value.get()).map_err(|_| unfit("is not JSON"))?;
        // Without positions, a reader would have to guess where each object ends.
        let has_positions = items.iter().any(|item| is_nested(item));
        for (at, item) in items.into_iter().enumerate() {
            let position = if has_positions { at.to_string() } else { String::new() };
            write(&format!("{name}[{position}]"), item, levels - 1, form)?;
        }
    } else {
        let digits = without_exponent(value.get()).map_err(|why| unfit(&format!("is {why}")))?;
        let text = if digits == value.get() { as_text(value) } else { digits };
        let separator = if form.is_empty() { "" } else { "&" };
        form.extend([separator, &percent_encoded(name), "=", &percent_encoded(&text)]);
    }
    if form.len() > BODY_BYTES_MAX { Err(too_long()) } else { Ok(()) }
}
