//! Writes values into a body that is a text, so that each stays one value of the body's syntax.
//!
//! Each syntax reads the author's text, to know where the next value stands: in quotes, in a tag,
//! in a part's header. There it escapes the value, or refuses it.

mod calendar;
mod csv;
pub(crate) mod json;
mod markup;
mod multipart;
mod yaml;

use std::fmt::Write as _;

use handfast_wire::Call;
use serde_json::Value;

use self::{
    calendar::Calendar, csv::Csv, json::Json, markup::Markup, multipart::Multipart, yaml::Yaml,
};
pub use crate::guesses::{
    embedded::{EmbeddedJson, FormFields},
    graphql::is_graphql,
};

/// Why a value cannot be written. It continues a sentence such as "`input.note` is".
pub(crate) type Unfit = &'static str;

/// The syntax that a content type names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyType {
    /// Text without a structure.
    Plain,
    /// JSON, or a type that is made of it.
    Json,
    /// A query in GraphQL.
    GraphQl,
    /// `application/x-www-form-urlencoded`.
    Form,
    /// XML, which includes SOAP.
    Xml,
    /// HTML.
    Html,
    /// Comma-separated values.
    Csv,
    /// Tab-separated values, which have no quotes.
    Tsv,
    /// YAML.
    Yaml,
    /// iCalendar.
    Calendar,
    /// Parts between boundaries.
    Multipart,
    /// Any other type. It may have a structure.
    Unknown,
}

impl BodyType {
    /// The syntax of a `Content-Type`, with or without parameters.
    pub fn of(content_type: &str) -> Self {
        let media = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        let Some((kind, subtype)) = media.split_once('/') else { return Self::Plain };
        match subtype.rsplit('+').next().unwrap_or_default().trim_start_matches("x-") {
            _ if kind == "multipart" => Self::Multipart,
            "plain" | "markdown" | "octet-stream" => Self::Plain,
            "www-form-urlencoded" => Self::Form,
            "xml" => Self::Xml,
            "html" => Self::Html,
            "csv" => Self::Csv,
            "tab-separated-values" | "tsv" => Self::Tsv,
            "yaml" | "yml" => Self::Yaml,
            "calendar" => Self::Calendar,
            "graphql" => Self::GraphQl,
            other if other.contains("json") => Self::Json,
            _ => Self::Unknown,
        }
    }

    /// Checks that a body which is an object or a list can be sent as this type.
    ///
    /// # Errors
    /// Why it cannot, and the cure.
    pub fn check_structured(self, is_list: bool) -> Result<(), &'static str> {
        match self {
            Self::Form if is_list => {
                Err("the body is a list, and a form has named fields: write it as an object")
            }
            Self::Xml | Self::Html | Self::Csv | Self::Tsv | Self::Multipart => {
                Err("the body would be sent as JSON, which its `Content-Type` is not: write the \
                     body as a text")
            }
            _ => Ok(()),
        }
    }
}

/// Checks the body of a call against its own `Content-Type`.
pub(crate) fn check_type(call: &Call) -> Result<(), &'static str> {
    let mut headers = call.headers.iter();
    match (headers.rfind(|(name, _)| name.eq_ignore_ascii_case("content-type")), &call.body) {
        (Some((_, content_type)), Some(body @ (Value::Array(_) | Value::Object(_)))) => {
            BodyType::of(content_type).check_structured(body.is_array())
        }
        _ => Ok(()),
    }
}

/// A value of a template.
#[derive(Clone, Copy, Debug)]
pub enum BodyValue<'a> {
    /// A text, without quotes.
    Text(&'a str),
    /// The JSON of a number, boolean, list or object.
    Json(&'a str),
    /// Null, or an optional value that is missing.
    Null,
}

impl<'a> BodyValue<'a> {
    /// The value as it stands in a text.
    pub fn text(self) -> &'a str {
        match self {
            Self::Text(text) | Self::Json(text) => text,
            Self::Null => "",
        }
    }
}

pub(crate) trait Syntax {
    /// Notes the author's text.
    fn read(&mut self, _literal: &str) {}

    /// Whether the escapes at this place are known.
    fn is_known(&self) -> bool {
        true
    }

    /// The value as it is written at this place. `next` is the text that follows it.
    fn write(&mut self, value: BodyValue<'_>, next: &str) -> Result<String, Unfit>;
}

fn syntax_of(content_type: &str, template: &str) -> Box<dyn Syntax> {
    match BodyType::of(content_type).judged_by(template) {
        BodyType::Json => Box::new(Json::new(false)),
        BodyType::GraphQl => Box::new(Json::new(true)),
        BodyType::Form => Box::new(FormFields::default()),
        BodyType::Xml => Box::new(Markup::new(false)),
        BodyType::Html => Box::new(Markup::new(true)),
        BodyType::Csv => Box::new(Csv::new(template)),
        BodyType::Calendar => Box::new(Calendar::default()),
        BodyType::Yaml => Box::new(Yaml::default()),
        BodyType::Multipart => Box::new(Multipart::new(content_type)),
        without_places => Box::new(without_places),
    }
}

/// The types that write a value alike in every place.
impl Syntax for BodyType {
    fn is_known(&self) -> bool {
        *self != Self::Unknown
    }

    fn write(&mut self, value: BodyValue<'_>, _: &str) -> Result<String, Unfit> {
        let text = value.text();
        match self {
            Self::Tsv if text.contains(['\t', '\r', '\n']) => {
                Err("a text with a tab or line break, which tab-separated values cannot hold")
            }
            Self::Unknown if !is_word_like(text, " .-_@/+:") => {
                Err("a text with punctuation or control characters, and the escapes of this \
                     `Content-Type` are not known: write `raw(x)` if the text is safe there, or \
                     pass the whole body as one value")
            }
            _ => Ok(text.into()),
        }
    }
}

/// Whether a text has only letters, digits and these other characters.
fn is_word_like(text: &str, others: &str) -> bool {
    text.chars().all(|c| c.is_alphanumeric() || others.contains(c))
}

/// A text with all but the unreserved characters of RFC 3986 encoded, so that it is only a value.
pub fn percent_encoded(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            true => encoded.push(byte.into()),
            false => _ = write!(encoded, "%{byte:02X}"),
        }
    }
    encoded
}

/// A body that is written from left to right.
pub struct TextBody {
    text: String,
    syntax: Box<dyn Syntax>,
}

impl TextBody {
    /// An empty body. `template` is all of the author's text, without the placeholders.
    pub fn new(content_type: &str, template: &str) -> Self {
        Self { text: String::new(), syntax: syntax_of(content_type, template) }
    }

    /// Whether the escapes at this place are known. If not, a refused value may well be right.
    pub fn has_known_syntax(&self) -> bool {
        self.syntax.is_known()
    }

    /// Appends text that is a part of the syntax.
    pub fn push_literal(&mut self, literal: &str) {
        self.syntax.read(literal);
        self.text += literal;
    }

    /// Appends a value. `next` is the literal after it, which is empty at the end of the body;
    /// `None` if another value follows.
    ///
    /// # Errors
    /// Why the value cannot stand here. It continues a sentence such as "`input.note` is".
    pub fn push_value(&mut self, value: BodyValue<'_>, next: Option<&str>) -> Result<(), Unfit> {
        // A letter ends no field and no line.
        self.text += &self.syntax.write(value, next.unwrap_or("x"))?;
        Ok(())
    }

    /// The body so far.
    pub fn text(&self) -> &str {
        &self.text
    }
}
