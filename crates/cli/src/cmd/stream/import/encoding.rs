//! Decodes the file of an import.

use encoding_rs::{Encoding, UTF_8};

const CURE: &str = "save it as CSV or JSON in UTF-8, or name its encoding, such as --encoding \
    windows-1252 (western Europe, America), windows-1250, windows-1251, macintosh, shift_jis or \
    utf-16le";

/// The text, and its encoding: that of a byte order mark, else the `given` one, else UTF-8.
pub fn decode(
    bytes: &[u8],
    given: Option<&'static Encoding>,
) -> Result<(String, &'static Encoding), String> {
    let (text, encoding, is_malformed) = given.unwrap_or(UTF_8).decode(bytes);
    // No table has zero bytes, but a spreadsheet does, and so does UTF-16 that is read as UTF-8.
    let is_wrong = |it| it == '\0' || is_malformed && it == char::REPLACEMENT_CHARACTER;
    if let Some(at) = text.find(is_wrong) {
        let line = text[..at].matches('\n').count() + 1;
        return Err(format!("line {line} is not text in {}: {CURE}", encoding.name()));
    }
    // Old programs end a file with Ctrl-Z.
    Ok((text.trim_end_matches('\x1a').into(), encoding))
}
