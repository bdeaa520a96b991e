//! Values in YAML.

use super::{
    BodyValue, Syntax, Unfit, is_word_like,
    json::{escaped, is_unprintable},
};
use crate::guesses::amounts::is_amount;

const NEEDS_QUOTES: Unfit =
    "a text that YAML would read differently at this place: put double quotes around the scalar";

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Position {
    #[default]
    BeforeScalar,
    InPlainScalar,
    InSingleQuotes,
    InDoubleQuotes,
    InComment,
    /// After `|` or `>`, while the lines have more than this indentation.
    InBlock(usize),
}

#[derive(Default)]
pub(super) struct Yaml {
    position: Position,
    /// The spaces and dashes at the start of the current line; `None` before the first.
    indentation: Option<usize>,
    /// How many `[` and `{` are open.
    flow_depth: usize,
}

impl Yaml {
    /// The position after the first byte of `rest`, which is no line break, outside of quotes.
    fn after(&mut self, rest: &[u8]) -> Position {
        use Position::{BeforeScalar, InBlock, InComment, InPlainScalar};
        let is_before = self.position == BeforeScalar;
        let is_in_flow = self.flow_depth > 0;
        match rest {
            [b' ', b'#', ..] => InComment,
            [b'#', ..] if is_before => InComment,
            [b' ' | b'\t' | b'\r', ..] => self.position,
            [b':', b' ' | b'\r' | b'\n', ..] => BeforeScalar,
            [b'-', b' ', ..] if is_before => BeforeScalar,
            [b':', ..] if is_before && is_in_flow => BeforeScalar,
            [b'"', ..] if is_before => Position::InDoubleQuotes,
            [b'\'', ..] if is_before => Position::InSingleQuotes,
            [b'|' | b'>', ..] if is_before => InBlock(self.indentation.unwrap_or(0)),
            [b'[' | b'{', ..] if is_before => {
                self.flow_depth += 1;
                BeforeScalar
            }
            [b']' | b'}', ..] if is_in_flow => {
                self.flow_depth -= 1;
                BeforeScalar
            }
            [b',', ..] if is_in_flow => BeforeScalar,
            _ => InPlainScalar,
        }
    }

    fn begin_line(&mut self, line: &[u8]) {
        let spaces = line.iter().take_while(|byte| **byte == b' ').count();
        let is_empty = matches!(line.get(spaces), Some(b'\r' | b'\n'));
        if !matches!(self.position, Position::InBlock(outer) if is_empty || spaces > outer) {
            self.position = Position::BeforeScalar;
            let before = line.iter().take_while(|byte| b" -".contains(byte)).count();
            // In `- key: |`, the block is indented further than the key.
            let is_item = matches!(line.get(before), Some(b'|' | b'>'));
            self.indentation = Some(if is_item { spaces } else { before });
        }
    }

    fn ends_scalar(&self, next: &str) -> bool {
        let after = next.trim_start_matches(' ');
        next.is_empty()
            || after.starts_with(['\r', '\n'])
            || [" #", ": ", ":\n"].iter().any(|end| next.starts_with(end))
            || self.flow_depth > 0 && after.starts_with([',', ']', '}'])
    }
}

impl Syntax for Yaml {
    fn read(&mut self, literal: &str) {
        use Position::{BeforeScalar, InBlock, InComment, InDoubleQuotes, InSingleQuotes};
        let mut rest = literal.as_bytes();
        if self.indentation.is_none() && self.position == BeforeScalar {
            self.begin_line(rest);
        }
        loop {
            (self.position, rest) = match (self.position, rest) {
                (_, []) => return,
                (same @ InDoubleQuotes, [b'\\', _, rest @ ..]) => (same, rest),
                // Of two single quotes, the second opens the scalar again.
                (InDoubleQuotes, [b'"', rest @ ..]) | (InSingleQuotes, [b'\'', rest @ ..]) => {
                    (BeforeScalar, rest)
                }
                (same @ (InDoubleQuotes | InSingleQuotes), [_, rest @ ..]) => (same, rest),
                (_, [b'\n', line @ ..]) => {
                    self.begin_line(line);
                    (self.position, line)
                }
                (same @ (InComment | InBlock(_)), [_, rest @ ..]) => (same, rest),
                (_, [_, later @ ..]) => (self.after(rest), later),
            };
        }
    }

    fn write(&mut self, value: BodyValue<'_>, next: &str) -> Result<String, Unfit> {
        let text = value.text();
        let position = self.position;
        if position == Position::BeforeScalar {
            self.position = Position::InPlainScalar;
        }
        match (position, value) {
            (Position::InDoubleQuotes | Position::InComment, _) => Ok(escaped(text)),
            (Position::BeforeScalar, _) if self.ends_scalar(next) => Ok(match value {
                BodyValue::Null => "null".into(),
                BodyValue::Json(json) => json.replace(['\r', '\n', '\t'], " "),
                // Amounts come as texts.
                BodyValue::Text(_) if is_amount(text) => text.into(),
                BodyValue::Text(_) => format!("\"{}\"", escaped(text)),
            }),
            _ if text.contains(is_unprintable) => Err(NEEDS_QUOTES),
            (Position::InSingleQuotes, _) => Ok(text.replace('\'', "''")),
            (Position::InBlock(_), _) if !text.starts_with(' ') => Ok(text.into()),
            _ if is_plain(text, position == Position::BeforeScalar) => Ok(text.into()),
            _ => Err(NEEDS_QUOTES),
        }
    }
}

/// Whether a text can be a part of a scalar without quotes.
fn is_plain(text: &str, is_first: bool) -> bool {
    let is_indicator = text.starts_with('@') || text.starts_with("- ") || text == "-";
    is_word_like(text, " ._-@/+:")
        && text == text.trim()
        && !(text.contains(": ") || text.ends_with(':') || is_first && is_indicator)
}
