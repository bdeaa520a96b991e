//! Values in CSV (RFC 4180).

use super::{BodyValue, Syntax, Unfit};

const DELIMITERS: [char; 4] = [',', ';', '\t', '|'];

pub(super) struct Csv {
    /// Those that may be meant. Only if there is just one is it known where fields begin and end.
    delimiters: Vec<char>,
    /// Those that the author's text has outside of quotes, until the first value.
    seen: Option<String>,
    is_in_quotes: bool,
    /// The last character outside of quotes; `None` after a value.
    last: Option<char>,
}

/// The delimiters in a text. With one column there is none, and any may be meant.
fn delimiters_in(text: &str) -> Vec<char> {
    let has_none = !text.contains(DELIMITERS);
    DELIMITERS.into_iter().filter(|it| has_none || text.contains(*it)).collect()
}

/// As [`delimiters_in`], with the comma. Only lines without values show that it is not meant:
/// `red|{{size}}` may be one field.
fn with_comma(text: &str) -> Vec<char> {
    let mut delimiters = delimiters_in(text);
    if !delimiters.contains(&',') {
        delimiters.push(',');
    }
    delimiters
}

impl Csv {
    pub(super) fn new(template: &str) -> Self {
        let (delimiters, seen) = (with_comma(template), Some(String::new()));
        Self { delimiters, seen, is_in_quotes: false, last: Some('\n') }
    }

    fn may_end_field(&self, letter: char) -> bool {
        matches!(letter, '\r' | '\n') || self.delimiters.contains(&letter)
    }

    fn ends_field(&self, letter: char) -> bool {
        matches!(letter, '\r' | '\n') || self.delimiters == [letter]
    }

    /// Takes the delimiters from the lines before the first value, such as a header.
    fn note(&mut self, letter: char) {
        let Some(seen) = self.seen.as_mut().filter(|_| !self.is_in_quotes) else { return };
        if DELIMITERS.contains(&letter) && !seen.contains(letter) {
            seen.push(letter);
        } else if letter == '\n' && self.last.is_some_and(|last| last != '\n') {
            self.delimiters = if seen.len() == 1 { delimiters_in(seen) } else { with_comma(seen) };
        }
    }
}

impl Syntax for Csv {
    fn read(&mut self, literal: &str) {
        // A quote within a field that began without one is only a character.
        let mut has_just_closed = false;
        for letter in literal.chars() {
            let may_open = has_just_closed || self.last.is_some_and(|it| self.may_end_field(it));
            let toggles = letter == '"' && (self.is_in_quotes || may_open);
            has_just_closed = toggles && self.is_in_quotes;
            self.is_in_quotes ^= toggles;
            self.note(letter);
            self.last = (!self.is_in_quotes).then_some(letter);
        }
    }

    fn write(&mut self, value: BodyValue<'_>, next: &str) -> Result<String, Unfit> {
        let text = value.text();
        self.seen = None;
        let is_whole_field = self.last.take().is_some_and(|letter| self.ends_field(letter))
            && next.chars().next().is_none_or(|letter| self.ends_field(letter));
        match text.contains(|letter| letter == '"' || self.may_end_field(letter)) {
            _ if self.is_in_quotes => Ok(text.replace('"', "\"\"")),
            false => Ok(text.into()),
            true if is_whole_field => Ok(format!("\"{}\"", text.replace('"', "\"\""))),
            true => Err("a text with a delimiter, quote or line break, and may be only a part of \
                         a field: put quotes around the field"),
        }
    }
}
