//! Writes values into paths, headers and bodies.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::value::RawValue;

/// A string without its quotes and escapes; anything else as its JSON.
pub(super) fn as_text(value: &RawValue) -> Cow<'_, str> {
    match serde_json::from_str::<String>(value.get()) {
        Ok(text) => text.into(),
        Err(_) => value.get().into(),
    }
}

/// Writes a value into a path. An empty value, null, an object and a list are refused, since the
/// path would then name something else.
pub(super) fn in_path(value: &RawValue, path: &mut String) -> Result<(), &'static str> {
    // The JSON shows the type: a text may begin with a bracket, or be the word `null`.
    match value.get().as_bytes().first() {
        Some(b'{' | b'[') => return Err("an object or list, and is used in a path"),
        Some(b'n') => return Err("null, and is used in a path"),
        _ if value.get() == "\"\"" => return Err("empty, and is used in a path"),
        _ => encoded(&as_text(value), path),
    }
    Ok(())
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

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Writes a text percent-encoded, so that it can be nothing but a value.
fn encoded(text: &str, into: &mut String) {
    into.extend(utf8_percent_encode(text, ESCAPED));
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

/// Writes a text into a body of type `media`. In a form, in XML and in HTML, characters that would
/// end the value are escaped.
pub(super) fn in_text(text: &str, media: &str, body: &mut String) {
    let media = media.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    if media == "application/x-www-form-urlencoded" {
        return encoded(text, body);
    }
    if !media.ends_with("/xml") && !media.ends_with("+xml") && media != "text/html" {
        return body.push_str(text);
    }
    for letter in text.chars() {
        match letter {
            '&' => body.push_str("&amp;"),
            '<' => body.push_str("&lt;"),
            '>' => body.push_str("&gt;"),
            '"' => body.push_str("&quot;"),
            '\'' => body.push_str("&#39;"),
            _ => body.push(letter),
        }
    }
}
