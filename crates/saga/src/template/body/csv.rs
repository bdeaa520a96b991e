//! Values in CSV (RFC 4180).

use super::{BodyValue, Syntax, Unfit};

const DELIMITERS: [char; 4] = [',', ';', '\t', '|'];

pub(super) struct Csv {
    /// Those that the author's text has. With one column there is none, and any may be meant.
    delimiters: Vec<char>,
    is_in_quotes: bool,
    is_at_field_start: bool,
}

impl Csv {
    pub(super) fn new(template: &str) -> Self {
        let mut delimiters = Vec::from(DELIMITERS);
        if template.contains(DELIMITERS) {
            delimiters.retain(|delimiter| template.contains(*delimiter));
        }
        Self { delimiters, is_in_quotes: false, is_at_field_start: true }
    }

    fn ends_field(&self, letter: char) -> bool {
        matches!(letter, '\r' | '\n') || self.delimiters.contains(&letter)
    }
}

impl Syntax for Csv {
    fn read(&mut self, literal: &str) {
        // A quote within a field that began without one is only a character.
        let mut has_just_closed = false;
        for letter in literal.chars() {
            let counts = self.is_in_quotes || self.is_at_field_start || has_just_closed;
            let toggles = letter == '"' && counts;
            has_just_closed = toggles && self.is_in_quotes;
            self.is_in_quotes ^= toggles;
            self.is_at_field_start = !self.is_in_quotes && self.ends_field(letter);
        }
    }

    fn write(&mut self, value: BodyValue<'_>, next: &str) -> Result<String, Unfit> {
        let text = value.text();
        let is_whole_field = std::mem::take(&mut self.is_at_field_start)
            && next.chars().next().is_none_or(|letter| self.ends_field(letter));
        match text.contains(|letter| letter == '"' || self.ends_field(letter)) {
            _ if self.is_in_quotes => Ok(text.replace('"', "\"\"")),
            false => Ok(text.into()),
            true if is_whole_field => Ok(format!("\"{}\"", text.replace('"', "\"\""))),
            true => Err("a text with a delimiter, quote or line break, and is a part of a field: \
                         put quotes around the field"),
        }
    }
}
