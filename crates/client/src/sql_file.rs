//! Reads the files of statements that this crate shares with the SDKs of other languages.
//!
//! A part of a file has the line `-- name: NAME`, then comments, then statements. It ends at an
//! empty line. `sdks/generate.py` reads the same format.

/// The statements of a part, without its comments and its last semicolon.
///
/// # Panics
/// The file has no such part. In a constant, that fails the build.
pub const fn part(file: &'static str, name: &str) -> &'static str {
    let mut rest = file;
    while !is_heading(rest, name) {
        assert!(!rest.is_empty(), "the file of statements has no part of this name");
        rest = next_line(rest);
    }
    while matches!(rest.as_bytes(), [b'-', b'-', ..]) {
        rest = next_line(rest);
    }
    let mut after = rest;
    while !matches!(after.as_bytes(), [] | [b'\r' | b'\n', ..]) {
        after = next_line(after);
    }
    let statements = rest.split_at(rest.len() - after.len()).0.trim_ascii_end();
    statements.split_at(statements.len() - 1).0
}

const fn is_heading(text: &str, name: &str) -> bool {
    let Some(text) = without(text.as_bytes(), b"-- name: ") else { return false };
    matches!(without(text, name.as_bytes()), Some([b'\r' | b'\n', ..]))
}

/// `strip_prefix`, which constants cannot call.
const fn without<'t>(text: &'t [u8], prefix: &[u8]) -> Option<&'t [u8]> {
    match (text, prefix) {
        (_, []) => Some(text),
        ([a, text @ ..], [b, prefix @ ..]) if *a == *b => without(text, prefix),
        _ => None,
    }
}

const fn next_line(text: &str) -> &str {
    let mut rest = text.as_bytes();
    while let [first, after @ ..] = rest {
        rest = after;
        if *first == b'\n' {
            break;
        }
    }
    text.split_at(text.len() - rest.len()).1
}
