//! Values in a multipart body (RFC 2046, section 5.1). Each part has the syntax of its own type.

use super::{BodyType, BodyValue, Syntax, Unfit, syntax_of};

pub(super) struct Multipart {
    /// `--` and the boundary.
    delimiter: String,
    /// The current line, with its values.
    line: String,
    /// The `Content-Type` of the current part.
    content_type: String,
    /// The syntax of the current part; `None` in its headers.
    content: Option<Box<dyn Syntax>>,
    is_content_empty: bool,
}

impl Multipart {
    pub(super) fn new(content_type: &str) -> Self {
        let mut parameters = content_type.split(';').filter_map(|it| it.split_once('='));
        let boundary = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("boundary"));
        Self {
            delimiter: format!("--{}", boundary.map_or("", |(_, it)| it.trim().trim_matches('"'))),
            line: String::new(),
            content_type: String::new(),
            content: Some(Box::new(BodyType::Plain)),
            is_content_empty: true,
        }
    }

    /// `rest` is the author's text after the line.
    fn end_line(&mut self, rest: &str) {
        let line = std::mem::take(&mut self.line);
        if line.starts_with(&self.delimiter) {
            (self.content, self.content_type) = (None, String::new());
        } else if self.content.is_none() && line.trim().is_empty() {
            self.is_content_empty = true;
            let content = match BodyType::of(&self.content_type) {
                BodyType::Multipart => Box::new(BodyType::Unknown),
                _ => syntax_of(&self.content_type, rest),
            };
            self.content.insert(content).read(rest);
        } else if let Some((name, value)) = line.split_once(':').filter(|_| self.content.is_none())
            && name.eq_ignore_ascii_case("content-type")
        {
            self.content_type = value.into();
        }
    }

    fn check_in_header(&self, text: &str) -> Result<(), Unfit> {
        let is_in_quotes = self.line.matches('"').count() % 2 == 1;
        let is_whole_value = self.line.trim_end().ends_with(':');
        let ends_value = |letter: char| match letter {
            '"' | '\\' => !is_whole_value,
            ';' => !is_whole_value && !is_in_quotes,
            _ => letter.is_control(),
        };
        match text.contains(ends_value) {
            false => Ok(()),
            true => Err("a text with a quote, backslash, semicolon or line break, and stands in \
                         the header of a part"),
        }
    }

    /// Whether a line of the value is a delimiter, or could become one with the text after it.
    fn has_delimiter(&self, written: &str, next: &str) -> bool {
        // After the author's own dashes, a value is meant to be the boundary.
        let start = if self.line.len() < "--".len() { &self.line } else { "x" };
        let text = [start, written].concat();
        let mut lines = text.split(['\r', '\n']);
        let last = lines.clone().next_back().filter(|last| !last.is_empty());
        let goes_on = !next.is_empty() && !next.starts_with(['\r', '\n']);
        lines.any(|line| line.starts_with(&self.delimiter))
            || goes_on && last.is_some_and(|last| self.delimiter.starts_with(last))
    }
}

impl Syntax for Multipart {
    fn read(&mut self, literal: &str) {
        // What a part reads beyond its end does no harm: the next part begins anew.
        if let Some(content) = &mut self.content {
            content.read(literal);
        }
        let mut rest = literal;
        for line in literal.split_inclusive('\n') {
            rest = &rest[line.len()..];
            self.line += line;
            self.is_content_empty = false;
            if line.ends_with('\n') {
                self.end_line(rest);
            }
        }
    }

    fn write(&mut self, value: BodyValue<'_>, next: &str) -> Result<String, Unfit> {
        let is_whole_part = std::mem::take(&mut self.is_content_empty)
            && ["\r\n--", "\n--"].iter().any(|end| next.starts_with(end));
        let is_boundary = self.line == "--" && self.delimiter[2..] == *value.text();
        let written = match &mut self.content {
            Some(_) if is_whole_part || is_boundary => value.text().into(),
            Some(content) => content.write(value, next)?,
            None => self.check_in_header(value.text()).map(|()| value.text().into())?,
        };
        if self.has_delimiter(&written, next) {
            return Err("a text with the boundary of the body: choose a longer boundary");
        }
        match written.rsplit_once(['\r', '\n']) {
            Some((_, last)) => self.line = last.into(),
            None => self.line += &written,
        }
        Ok(written)
    }
}
