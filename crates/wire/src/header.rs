//! Reads the headers of the calls that Handfast makes.

use http::HeaderMap;
use percent_encoding::percent_decode_str;

/// The header with the reason of an operator's command, as percent-encoded UTF-8.
pub const REASON: &str = "handfast-reason";

/// The header of a start with the gid of the transaction whose step sends it.
pub const PARENT: &str = "handfast-parent";

/// The header with which a program that stores or compares a saga says `node`: its functions take
/// their idempotency keys from the node's calls.
pub const KEYS: &str = "handfast-keys";

/// Why headers or names are not a call of Handfast.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadCall {
    /// The header is missing.
    #[error("the header `{0}` is missing")]
    Missing(&'static str),
    /// The header is there more than once.
    #[error("the header `{0}` is there more than once")]
    Repeated(&'static str),
    /// The value is not allowed.
    #[error("`{name}` must be {must}")]
    Invalid {
        /// The header.
        name: &'static str,
        /// What the value must be.
        must: &'static str,
    },
}

/// The value of a header that must be there once.
///
/// # Errors
/// It is missing, repeated or not visible ASCII.
pub fn one<'h>(headers: &'h HeaderMap, name: &'static str) -> Result<&'h str, BadCall> {
    let mut values = headers.get_all(name).iter();
    let value = values.next().ok_or(BadCall::Missing(name))?;
    if values.next().is_some() {
        return Err(BadCall::Repeated(name));
    }
    value.to_str().map_err(|_| BadCall::Invalid { name, must: "visible ASCII" })
}

/// The text before the closing quote, and the parameters after it.
pub fn unquoted(text: &str) -> Option<(String, &str)> {
    let (mut value, mut rest) = (String::with_capacity(text.len()), text.chars());
    loop {
        match rest.next()? {
            '"' => break,
            '\\' => value.push(rest.next().filter(|c| ['"', '\\'].contains(c))?),
            c => value.push(c),
        }
    }
    let after = rest.as_str().trim_start();
    (after.is_empty() || after.starts_with(';')).then_some((value, after))
}

/// The text of a display string, or of a part of a path. `None` if an escape is incomplete, or the
/// result is not UTF-8.
pub fn decoded(text: &str) -> Option<String> {
    let is_escape = |part: &str| part.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let is_complete = text.split('%').skip(1).all(is_escape);
    percent_decode_str(text).decode_utf8().ok().filter(|_| is_complete).map(Into::into)
}
