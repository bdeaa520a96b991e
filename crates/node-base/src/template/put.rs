//! Converts one JSON value to text for a path, a header or a message's destination, while a
//! template is filled.
//!
//! Each place refuses the values that would change its meaning, such as a line break in a header.
//! An error is the end of a sentence, which the caller begins with the placeholder's name.

use std::borrow::Cow;

use serde_json::value::RawValue;

/// A string without its quotes and escapes, nothing for null, and anything else as its JSON.
pub(super) fn as_text(value: &RawValue) -> Cow<'_, str> {
    match serde_json::from_str::<Option<String>>(value.get()) {
        Ok(text) => text.unwrap_or_default().into(),
        Err(_) => value.get().into(),
    }
}

/// Refuses an empty value, null, an object and a list, since the path would then name something
/// else.
pub(super) fn check_in_path(value: &RawValue) -> Result<(), &'static str> {
    // The JSON shows the type: a text may begin with a bracket, or be the word `null`.
    match value.get().as_bytes().first() {
        Some(b'{' | b'[') => Err("an object or list, and is used in a path"),
        Some(b'n') => Err("null, and is used in a path"),
        _ if value.get() == "\"\"" => Err("empty, and is used in a path"),
        _ => Ok(()),
    }
}

/// Writes a value into the destination of a message, as it is.
pub(super) fn in_destination(value: &RawValue, to: &mut String) -> Result<(), &'static str> {
    let text = as_text(value);
    if value.get().starts_with(['{', '[', 'n']) || text.is_empty() {
        return Err("an object, a list, null or empty, and is used in `to`");
    }
    if text.contains(char::is_control) {
        return Err("a text with a control character, and is used in `to`");
    }
    to.push_str(&text);
    Ok(())
}

/// Writes a value into a header. Other characters than visible ASCII are refused: a line break
/// would begin another header.
pub(super) fn in_header(value: &RawValue, header: &mut String) -> Result<(), &'static str> {
    let text = as_text(value);
    match text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        true => header.push_str(&text),
        false => return Err("not visible ASCII, and is used in a header"),
    }
    Ok(())
}

/// As [`in_header`], but null is written as that word.
pub(super) fn in_header_of_first_release(
    value: &RawValue,
    header: &mut String,
) -> Result<(), &'static str> {
    if value.get() == "null" {
        header.push_str("null");
        return Ok(());
    }
    in_header(value, header)
}
