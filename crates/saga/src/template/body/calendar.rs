//! Values in iCalendar (RFC 5545), whose lines are `NAME;PARAMETER=a:value`.

use super::{BodyType, BodyValue, Syntax, Unfit};

/// The properties of RFC 5545 and RFC 7986 whose values are not text, and so have no escapes.
const NOT_TEXT: &str = "ATTACH ATTENDEE COMPLETED CONFERENCE CREATED DTEND DTSTAMP DTSTART DUE \
    DURATION EXDATE FREEBUSY GEO IMAGE LAST-MODIFIED ORGANIZER PERCENT-COMPLETE PRIORITY RDATE \
    RECURRENCE-ID REFRESH-INTERVAL REPEAT RRULE SEQUENCE SOURCE TRIGGER TZOFFSETFROM TZOFFSETTO \
    TZURL URL";

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum LinePart {
    #[default]
    Name,
    Parameter,
    QuotedParameter,
    Value,
    AfterBackslash,
}

#[derive(Default)]
pub(super) struct Calendar {
    line_part: LinePart,
    /// The name of the current property, in upper case.
    property: String,
    last_char: Option<char>,
    is_value_empty: bool,
}

impl Calendar {
    fn read_char(&mut self, letter: char) {
        use LinePart::{AfterBackslash, Name, Parameter, QuotedParameter, Value};
        let begins_line = self.last_char.replace(letter) == Some('\n');
        // A line that begins with a space continues the one before it.
        if matches!(letter, '\r' | '\n') || begins_line && matches!(letter, ' ' | '\t') {
            return;
        }
        if begins_line {
            self.line_part = Name;
            self.property.clear();
        }
        self.is_value_empty = matches!(self.line_part, Name | Parameter);
        match (self.line_part, letter) {
            (Name | Parameter, ':') | (AfterBackslash, _) => self.line_part = Value,
            (Name, ';') | (QuotedParameter, '"') => self.line_part = Parameter,
            (Name, _) => self.property.push(letter.to_ascii_uppercase()),
            (Parameter, '"') => self.line_part = QuotedParameter,
            (Value, '\\') => self.line_part = AfterBackslash,
            _ => {}
        }
    }

    fn escaped(&self, text: &str, next: &str) -> Result<String, Unfit> {
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        if text.contains(|it: char| it.is_ascii_control() && !matches!(it, '\n' | '\t')) {
            return Err("a text with a control character, which a calendar cannot hold");
        }
        match self.line_part {
            LinePart::AfterBackslash => Err("used after a backslash in a calendar: double that"),
            LinePart::Value => self.in_value(text, next),
            _ => self.in_parameter(&text, next),
        }
    }

    fn in_value(&self, text: String, next: &str) -> Result<String, Unfit> {
        if !NOT_TEXT.split(' ').any(|name| name == self.property) {
            let text = text.replace('\\', "\\\\").replace('\n', "\\n");
            return Ok(text.replace(';', "\\;").replace(',', "\\,"));
        }
        let is_whole = self.is_value_empty && (next.is_empty() || next.starts_with(['\r', '\n']));
        if text.contains('\n') || !is_whole && text.contains([';', ',']) {
            return Err(
                "a text with a line break or separator, which this property of a calendar \
                        cannot escape: write `raw(x)` if the text is safe there",
            );
        }
        Ok(text)
    }

    /// Parameters have the escapes of RFC 6868.
    fn in_parameter(&self, text: &str, next: &str) -> Result<String, Unfit> {
        let text = text.replace('^', "^^").replace('\n', "^n").replace('"', "^'");
        if self.line_part == LinePart::QuotedParameter || !text.contains([';', ':', ',']) {
            Ok(text)
        } else if self.last_char == Some('=') && next.starts_with([';', ':']) {
            Ok(format!("\"{text}\""))
        } else {
            Err("a text that would end its parameter in a calendar: put double quotes around it")
        }
    }
}

impl Syntax for Calendar {
    fn read(&mut self, literal: &str) {
        literal.chars().for_each(|letter| self.read_char(letter));
    }

    /// In the place of a name, a value may be meant as whole lines.
    fn is_known(&self) -> bool {
        self.line_part != LinePart::Name && self.last_char != Some('\n')
    }

    fn write(&mut self, value: BodyValue<'_>, next: &str) -> Result<String, Unfit> {
        let written = match self.is_known() {
            true => self.escaped(value.text(), next)?,
            false => BodyType::Unknown.write(value, next)?,
        };
        self.read(&written);
        Ok(written)
    }
}
