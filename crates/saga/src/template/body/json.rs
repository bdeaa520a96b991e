//! Values in JSON, and in GraphQL, which has the same strings.

use std::fmt::Write as _;

use serde_json::value::RawValue;

use super::{BodyValue, EmbeddedJson, Syntax, Unfit, is_word_like};
use crate::guesses::graphql;

const NEEDS_QUOTES: Unfit = "a text, and stands outside of quotes: put quotes around it";
const CHANGES_QUERY: Unfit =
    "a text that would change the GraphQL around it: put it in quotes, or pass it in `variables`";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Outside,
    InString,
    /// Between GraphQL's triple quotes, where nothing can be escaped.
    InBlock,
    InComment,
}

pub(super) struct Json {
    is_graphql: bool,
    position: Position,
    /// The content of the current string.
    string: EmbeddedJson,
    /// The open parentheses of GraphQL, which hold arguments.
    parentheses: usize,
    /// Whether the author's text ends between two names.
    is_after_separator: bool,
}

impl Json {
    pub(super) fn new(is_graphql: bool) -> Self {
        let (position, string) = (Position::Outside, EmbeddedJson::default());
        Self { is_graphql, position, string, parentheses: 0, is_after_separator: false }
    }

    /// Whether a value here is the author's choice of fields, as in `order { {{input.fields}} }`.
    fn takes_fields(&self, next: &str) -> bool {
        self.is_graphql
            && self.parentheses == 0
            && self.is_after_separator
            && graphql::ends_field(next)
    }
}

pub(crate) fn outside_of_quotes(value: BodyValue<'_>, is_graphql: bool) -> Result<String, Unfit> {
    let text = value.text();
    // Amounts come as texts, and may be put together, as in `{{euros}}.{{cents}}`.
    let is_digits = text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.".contains(&byte));
    let fits = match value {
        BodyValue::Null => return Ok("null".into()),
        BodyValue::Text("") => false,
        BodyValue::Json(_) => true,
        BodyValue::Text(_) => {
            is_digits
                || is_graphql && is_word_like(text, "_")
                || serde_json::from_str::<&RawValue>(text).is_ok()
        }
    };
    let unfit = if is_graphql { CHANGES_QUERY } else { NEEDS_QUOTES };
    // In JSON, a line break is only space. In NDJSON, it would begin another record.
    fits.then(|| text.replace(['\r', '\n'], " ")).ok_or(unfit)
}

impl Syntax for Json {
    fn read(&mut self, literal: &str) {
        use Position::{InBlock, InComment, InString, Outside};
        if let Some(last) = literal.chars().next_back() {
            self.is_after_separator = last.is_whitespace() || "{},".contains(last);
        }
        let mut rest = literal.as_bytes();
        loop {
            (self.position, rest) = match (self.position, rest) {
                (_, []) => return,
                (Outside, [b'"', b'"', b'"', rest @ ..]) if self.is_graphql => (InBlock, rest),
                (InBlock, [b'"', b'"', b'"', rest @ ..])
                | (InString, [b'"', rest @ ..])
                | (InComment, [b'\n' | b'\r', rest @ ..]) => (Outside, rest),
                (Outside, [b'#', rest @ ..]) if self.is_graphql => (InComment, rest),
                (Outside, [b'(', rest @ ..]) => {
                    self.parentheses += 1;
                    (Outside, rest)
                }
                (Outside, [b')', rest @ ..]) => {
                    self.parentheses = self.parentheses.saturating_sub(1);
                    (Outside, rest)
                }
                (Outside, [b'"', rest @ ..]) => {
                    self.string = EmbeddedJson::default();
                    (InString, rest)
                }
                (InString, [b'\\', byte, rest @ ..]) => {
                    self.string.read_escaped(*byte);
                    (InString, rest)
                }
                (InString, [byte, rest @ ..]) => {
                    self.string.read_byte(*byte);
                    (InString, rest)
                }
                (same, [_, rest @ ..]) => (same, rest),
            };
        }
    }

    fn write(&mut self, value: BodyValue<'_>, next: &str) -> Result<String, Unfit> {
        match self.position {
            Position::Outside if self.takes_fields(next) && graphql::is_selection(value.text()) => {
                Ok(value.text().into())
            }
            Position::Outside => outside_of_quotes(value, self.is_graphql),
            Position::InString => Ok(escaped(&self.string.written(value)?)),
            Position::InComment => Ok(escaped(value.text())),
            Position::InBlock if may_end_block(value.text()) => {
                Err("a text whose quotes or backslash may end a block string: use a plain string")
            }
            Position::InBlock => Ok(value.text().into()),
        }
    }
}

/// At the edges of a text, the author's quotes count too.
fn may_end_block(text: &str) -> bool {
    text.contains(r#"""""#) || text.starts_with('"') || text.ends_with(['"', '\\'])
}

/// A text as it stands between double quotes in JSON, GraphQL and YAML.
pub(crate) fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '"' | '\\' => escaped.extend(['\\', letter]),
            '\n' => escaped += "\\n",
            _ if is_unprintable(letter) => _ = write!(escaped, "\\u{:04x}", u32::from(letter)),
            _ => escaped.push(letter),
        }
    }
    escaped
}

/// Whether some parser refuses a character, or takes it for the end of a line.
pub(super) fn is_unprintable(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}
