//! JSON that is written inside of one value: of a form's field, a header, or a string of JSON.

use crate::template::body::{
    BodyValue, Syntax, Unfit,
    json::{escaped, outside_of_quotes},
    percent_encoded,
};

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Position {
    /// Before the first quote, which tells `["a"]` from `[VIP]`.
    #[default]
    Start,
    /// After the first `{`, where only a quote can follow in JSON.
    BeforeFirstKey,
    /// Before the first quote, within `true`, `false` or `null`: the letters that are to come.
    InLiteral(&'static [u8]),
    /// The value is no JSON.
    InText,
    Outside,
    InString,
    AfterBackslash,
    /// In a query, after the operator of a matcher such as `job=` or `job!~`.
    AfterOperator,
    /// In a matcher's value that is between `'` or backticks.
    InOtherQuotes {
        quote: u8,
        is_escaped: bool,
    },
}

impl Position {
    /// The position after a byte between `'` or backticks. The latter have no escapes.
    fn in_other_quotes(self, byte: u8) -> Self {
        match self {
            Self::InOtherQuotes { quote, is_escaped } if is_escaped || byte != quote => {
                let is_escaped = !is_escaped && byte == b'\\' && quote == b'\'';
                Self::InOtherQuotes { quote, is_escaped }
            }
            _ => Self::Outside,
        }
    }
}

/// Reads the author's text of one value, to find the templates that stand within JSON there.
#[derive(Default)]
pub struct EmbeddedJson {
    position: Position,
    /// The brackets that are open.
    depth: usize,
    /// The content of the current string, which may be JSON again.
    string: Option<Box<Self>>,
    /// The value is GraphQL, whose strings have the escapes of JSON.
    is_graphql: bool,
}

impl EmbeddedJson {
    /// For a `query` that is not certainly GraphQL, but has its braces and likely its strings, as
    /// in PromQL and Cypher. Block strings have no escapes, so a query with one stays a text.
    pub fn of_query(template: &str) -> Self {
        let start = template.split("{{").next().unwrap_or_default();
        let fields = start.split_once('{').filter(|(before, _)| !before.contains('"'));
        let begins_name = |it: char| it.is_alphabetic() || it == '_';
        let has_field = fields.is_some_and(|(_, it)| it.trim_start().starts_with(begins_name));
        if !has_field || template.contains(r#"""""#) {
            return Self::default();
        }
        Self { position: Position::Outside, depth: 1, string: None, is_graphql: true }
    }

    /// Notes the author's text.
    pub fn read(&mut self, literal: &str) {
        literal.bytes().for_each(|byte| self.read_byte(byte));
    }

    pub(crate) fn read_byte(&mut self, byte: u8) {
        use Position::{
            AfterBackslash, AfterOperator, BeforeFirstKey, InLiteral, InOtherQuotes, InString,
            InText, Outside, Start,
        };
        match (self.position, byte) {
            (Outside, b'=' | b'~') if self.is_graphql => self.position = AfterOperator,
            // LogQL's filters stand after the braces.
            (AfterOperator, b'\'' | b'`') if self.depth > 1 || byte == b'`' => {
                self.position = InOtherQuotes { quote: byte, is_escaped: false }
            }
            (AfterOperator, _) if !byte.is_ascii_whitespace() => {
                self.position = Outside;
                self.read_byte(byte);
            }
            (InOtherQuotes { .. }, _) => self.position = self.position.in_other_quotes(byte),
            (Start, b'{') => (self.position, self.depth) = (BeforeFirstKey, self.depth + 1),
            (Start, b'[') | (Outside, b'{' | b'[') => self.depth += 1,
            (Start | BeforeFirstKey | Outside, b'"') if self.depth > 0 => {
                (self.position, self.string) = (InString, Some(Box::default()));
            }
            (Start, b']') | (BeforeFirstKey, b'}') if self.depth > 1 => {
                (self.position, self.depth) = (Start, self.depth - 1);
            }
            (Start, b',' | b'-' | b'.' | b'0'..=b'9') if self.depth > 0 => {}
            (Start, b't') if self.depth > 0 => self.position = InLiteral(b"rue"),
            (Start, b'f') if self.depth > 0 => self.position = InLiteral(b"alse"),
            (Start, b'n') if self.depth > 0 => self.position = InLiteral(b"ull"),
            (InLiteral([last]), _) if *last == byte => self.position = Start,
            (InLiteral([next, rest @ ..]), _) if *next == byte => self.position = InLiteral(rest),
            (InLiteral(_), _) => self.position = InText,
            (Start | BeforeFirstKey, _) if !byte.is_ascii_whitespace() => self.position = InText,
            (Outside, b'}' | b']') if self.depth == 1 => *self = Self::default(),
            (Outside, b'}' | b']') => self.depth -= 1,
            (InString, b'"') => (self.position, self.string) = (Outside, None),
            (InString, b'\\') => self.position = AfterBackslash,
            (InString, _) => self.string.get_or_insert_default().read_byte(byte),
            (AfterBackslash, _) => {
                self.position = InString;
                self.string.get_or_insert_default().read_escaped(byte);
            }
            (Start | BeforeFirstKey | InText | Outside | AfterOperator, _) => {}
        }
    }

    /// Notes the character that follows a backslash in the string around it.
    pub(crate) fn read_escaped(&mut self, byte: u8) {
        self.read_byte(if b"nrt".contains(&byte) { b' ' } else { byte });
    }

    /// Whether a value would now stand within JSON.
    pub fn is_open(&self) -> bool {
        match self.position {
            Position::Start
            | Position::BeforeFirstKey
            | Position::InLiteral(_)
            | Position::AfterOperator
            | Position::InText => false,
            // There a value may be meant as a part of the query, such as a list of fields.
            Position::Outside => !self.is_graphql,
            Position::InString | Position::AfterBackslash | Position::InOtherQuotes { .. } => true,
        }
    }

    /// The value as it is written at this place.
    ///
    /// # Errors
    /// Why it cannot stand here. It continues a sentence such as "`input.note` is".
    pub fn written(&self, value: BodyValue<'_>) -> Result<String, Unfit> {
        match (self.position, &self.string) {
            (Position::AfterBackslash, _) => Err("used after a backslash in JSON: double that"),
            (Position::Outside, _) => outside_of_quotes(value, false),
            (start @ Position::InOtherQuotes { .. }, _)
                if value.text().bytes().fold(start, Position::in_other_quotes) != start =>
            {
                Err("a text that would end its string in the query: put double quotes around it")
            }
            (_, Some(string)) => Ok(escaped(&string.written(value)?)),
            (_, None) => Ok(value.text().into()),
        }
    }
}

/// The fields of a form or a query.
#[derive(Default)]
pub struct FormFields {
    /// `None` in a field's name.
    value: Option<EmbeddedJson>,
}

impl FormFields {
    /// Notes the author's text, which may be percent-encoded.
    pub fn read(&mut self, literal: &str) {
        let mut at = 0;
        while let Some(&byte) = literal.as_bytes().get(at) {
            at += 1;
            let digits = literal.get(at..at + 2).filter(|_| byte == b'%');
            let encoded = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
            at += encoded.map_or(0, |_| 2);
            match (byte, &mut self.value) {
                (b'&', _) => self.value = None,
                (b'=', None) => self.value = Some(EmbeddedJson::default()),
                (b'+', Some(value)) => value.read_byte(b' '),
                (_, Some(value)) => value.read_byte(encoded.unwrap_or(byte)),
                (_, None) => {}
            }
        }
    }

    /// The JSON that a value would now stand within.
    pub fn open_json(&self) -> Option<&EmbeddedJson> {
        self.value.as_ref().filter(|it| it.is_open())
    }
}

impl Syntax for FormFields {
    fn read(&mut self, literal: &str) {
        Self::read(self, literal);
    }

    fn write(&mut self, value: BodyValue<'_>, _: &str) -> Result<String, Unfit> {
        Ok(match self.open_json() {
            Some(json) => percent_encoded(&json.written(value)?),
            None => percent_encoded(value.text()),
        })
    }
}
