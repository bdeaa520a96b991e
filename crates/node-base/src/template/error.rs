//! The error of a template that cannot be filled in.
//!
//! Its message may quote the template, and the template of a header may hold a secret. So the
//! variants say how much is quoted, and `in_header` can replace the message without reading its
//! words.

use handfast_saga::template::Placeholder;

/// An error of a template. Its kind says how much of the template its message quotes.
#[derive(Debug, PartialEq, Eq)]
pub enum TemplateError {
    /// A named value is missing or does not fit. The message quotes only its name.
    Value {
        /// The first part of the name: a branch, or `input`.
        root: String,
        /// What is wrong with the value.
        message: String,
    },
    /// The filled text is too long. The message quotes the template.
    TooLong(String),
    /// The message may quote any part of the template.
    Other(String),
}

impl TemplateError {
    pub(super) fn of(placeholder: Placeholder<'_>, message: String) -> Self {
        // An expression without spaces can be parsed as a name, and may contain a literal.
        let name = placeholder.optional_name().or(placeholder.name());
        match name.filter(|_| !placeholder.0.contains(['\'', '"'])) {
            Some(name) => Self::Value { root: name.root.into(), message },
            None => Self::Other(message),
        }
    }

    /// `why` continues a sentence such as "`{{input.note}}` is".
    pub(super) fn unfit(placeholder: Placeholder<'_>, why: &str) -> Self {
        Self::of(placeholder, format!("`{placeholder}` is {why}"))
    }

    /// The error without the text of the header, which may be a secret.
    pub(super) fn in_header(self, name: &str) -> Self {
        Self::Other(match self {
            Self::Value { .. } => return self,
            Self::TooLong(_) => format!("the header `{name}` becomes too long"),
            Self::Other(_) => format!("an expression in the header `{name}` has no usable value"),
        })
    }
}

impl From<String> for TemplateError {
    fn from(message: String) -> Self {
        Self::Other(message)
    }
}

impl From<TemplateError> for String {
    fn from(error: TemplateError) -> Self {
        use TemplateError::{Other, TooLong, Value};
        let (Value { message, .. } | TooLong(message) | Other(message)) = error;
        message
    }
}
