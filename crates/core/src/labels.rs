//! The labels of a transaction, as words of its [summary](crate::machine::Summary).
//!
//! A word is `!#TEXT=NAME`. The text comes first, so that an index of words also finds a text
//! whose name is not known. It is percent-encoded wherever it could be taken for the end of the
//! text, or for another word. Logs store these words, so the encoding must never change.

use alloc::{string::String, vec::Vec};
use core::fmt::Write as _;

/// The beginning of every label's word.
pub const MARK: &str = "!#";

/// The word of a label. `name` must be valid as the name of a branch.
pub fn word(name: &str, text: &str) -> String {
    prefix(text) + name
}

/// The beginning of the words of all labels that have exactly this text.
pub fn prefix(text: &str) -> String {
    let mut prefix = String::from(MARK);
    for character in text.chars() {
        if matches!(character, '%' | '=' | ' ' | '!') || character.is_ascii_control() {
            let _ = write!(prefix, "%{:02X}", u32::from(character));
        } else {
            prefix.push(character);
        }
    }
    prefix.push('=');
    prefix
}

/// The name and the text of a label; `None` for any other word.
pub fn parse(word: &str) -> Option<(String, String)> {
    let (encoded, name) = word.strip_prefix(MARK)?.split_once('=')?;
    let mut pieces = encoded.split('%');
    let mut text = Vec::from(pieces.next()?);
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        text.push(u8::from_str_radix(digits, 16).ok()?);
        text.extend_from_slice(rest.as_bytes());
    }
    Some((name.into(), String::from_utf8(text).ok()?))
}
