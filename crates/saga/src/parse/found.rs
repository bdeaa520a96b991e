//! Explains why a value is not what is expected: where it is, what it is, and what it may be.

use std::{cell::Cell, fmt, ptr};

use serde::de::{DeserializeOwned, Error, Expected, Unexpected};
use serde_json::Value;

use super::{
    shortened,
    value_reader::{ErrorPosition, ValueReader},
};
use crate::expression::nearest;

/// The maximum length of a value that is repeated in a message, in characters.
const FOUND_MAX: usize = 100;

/// The most fields whose names fit into a message.
const LISTED_MAX: usize = 24;

const SESSION_IS_ADDED: &str = "For a session branch, begin a transaction with `open`, and add \
    the branch with POST /v1/transactions/{gid}/branches";

/// Why `value` is not a `T`; `None` if it is one. In YAML a text needs no quotes, so a number is
/// accepted as a text.
pub fn why_not<T: DeserializeOwned>(value: &Value, is_yaml: bool) -> Option<String> {
    read::<T>(value, &Value::Null, is_yaml).err()
}

/// Reads a `T` from a value. `written` has its numbers as they were written, if that is known.
///
/// # Errors
/// As [`why_not`].
pub(super) fn read<T: DeserializeOwned>(
    value: &Value,
    written: &Value,
    is_yaml: bool,
) -> Result<T, String> {
    let failed_at = Cell::new(None);
    match T::deserialize(ValueReader { value, written, is_yaml, failed_at: &failed_at }) {
        Ok(read) => Ok(read),
        Err(wrong) => Err(explain(value, failed_at.get(), &wrong)),
    }
}

fn explain(root: &Value, failed_at: Option<ErrorPosition<'_>>, wrong: &Wrong) -> String {
    let path = failed_at.and_then(|at| {
        let path = path_to(root, at.value)?;
        Some(at.variant.map_or_else(|| path.clone(), |variant| format!("{path}.{variant}")))
    });
    match path.as_deref() {
        None | Some("") => format!("it{wrong}"),
        Some(path) => {
            let path = path.strip_prefix('.').unwrap_or(path);
            format!("`{}`{wrong}", shortened(path.into(), FOUND_MAX))
        }
    }
}

/// The path from `root` to `part`, such as `.steps[2].name`. Equal values can be at several
/// positions, so it compares addresses.
fn path_to(root: &Value, part: &Value) -> Option<String> {
    match root {
        _ if ptr::eq(root, part) => Some(String::new()),
        Value::Array(items) => {
            let mut items = items.iter().enumerate();
            items.find_map(|(index, item)| Some(format!("[{index}]{}", path_to(item, part)?)))
        }
        Value::Object(fields) => {
            fields.iter().find_map(|(key, field)| Some(format!(".{key}{}", path_to(field, part)?)))
        }
        _ => None,
    }
}

/// What is wrong at a position. The message follows the name of the position.
#[derive(Debug)]
pub(super) struct Wrong(String);

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Wrong {}

impl Wrong {
    pub(super) fn is(found: Unexpected<'_>, wanted: &str) -> Self {
        // `1e4` and `10000.0` have a whole value, so the message must name their form.
        if let Unexpected::Float(found) = found
            && wanted.starts_with("a whole number")
            && found.fract() == 0.0
            && found.abs() < 2_f64.powi(63)
        {
            return Self(format!(" has a point or an exponent, and must be {wanted}, in digits"));
        }
        let found = match found {
            Unexpected::Bool(found) => found.to_string(),
            Unexpected::Unsigned(found) => found.to_string(),
            Unexpected::Signed(found) => found.to_string(),
            Unexpected::Float(found) => found.to_string(),
            Unexpected::Str(found) => format!("the text {:?}", shortened(found.into(), FOUND_MAX)),
            Unexpected::Unit | Unexpected::Option => "null".into(),
            Unexpected::Seq => "a list".into(),
            Unexpected::Map => "an object".into(),
            other => other.to_string(),
        };
        Self(format!(" is {found}, and must be {wanted}"))
    }
}

impl Error for Wrong {
    fn custom<T: fmt::Display>(why: T) -> Self {
        Self(format!(": {why}"))
    }

    fn invalid_type(found: Unexpected<'_>, wanted: &dyn Expected) -> Self {
        Self::is(found, &in_words(&wanted.to_string()))
    }

    fn invalid_value(found: Unexpected<'_>, wanted: &dyn Expected) -> Self {
        Self::invalid_type(found, wanted)
    }

    fn invalid_length(length: usize, wanted: &dyn Expected) -> Self {
        Self(format!(" has {length} items, and must be {}", in_words(&wanted.to_string())))
    }

    fn unknown_variant(found: &str, wanted: &'static [&'static str]) -> Self {
        let Self(wrong) = Self::is(Unexpected::Str(found), &any_of(wanted));
        // The kinds of a branch: this one exists, but only for a request of its own.
        match found == "session" && wanted.contains(&"deliver") {
            true => Self(format!("{wrong}. {SESSION_IS_ADDED}")),
            false => Self(wrong),
        }
    }

    /// Here the position is the field itself.
    fn unknown_field(found: &str, known: &'static [&'static str]) -> Self {
        match known {
            [] => Self(" is unknown; no fields are allowed here".into()),
            // A call has three forms.
            [call @ .., "sql", "message", last] if call.contains(&"call") => {
                let call = list(&[call, &[*last]].concat(), "and");
                Self(format!(" is unknown; there may be {call}, or only `sql` or `message`"))
            }
            known => {
                let all = list(known, "and");
                Self(match meant(found, known) {
                    None => format!(" is unknown; there may be {all}"),
                    Some(meant) if known.len() > LISTED_MAX => {
                        format!(" is unknown; did you mean `{meant}`?")
                    }
                    Some(meant) => {
                        format!(" is unknown; there may be {all}; did you mean `{meant}`?")
                    }
                })
            }
        }
    }

    fn missing_field(field: &'static str) -> Self {
        Self(format!(" lacks `{field}`"))
    }

    fn duplicate_field(field: &'static str) -> Self {
        Self(format!(" has `{field}` twice"))
    }
}

/// The field that was probably meant by an unknown one.
fn meant(found: &str, known: &[&'static str]) -> Option<&'static str> {
    let other_word = match found {
        "timeout" | "timeout_ms" => "within_ms",
        "when" | "condition" => "if",
        "retries" | "max_retries" => "retry",
        _ => "",
    };
    let is_it = |field: &&str| *field == other_word || field.strip_suffix("_ms") == Some(found);
    let known = || known.iter().copied();
    known().find(is_it).or_else(|| nearest(found, known()))
}

/// Names of types for people who do not know Rust.
fn in_words(wanted: &str) -> String {
    match wanted {
        "u8" | "u16" | "u32" | "u64" | "usize" => "a whole number from 0".into(),
        "i8" | "i16" | "i32" | "i64" | "isize" => "a whole number of 64 bits".into(),
        "f32" | "f64" => "a number".into(),
        "a string" | "a borrowed string" => "a text".into(),
        "a boolean" => "true or false".into(),
        "a sequence" => "a list".into(),
        "a map" => "an object".into(),
        _ if wanted.starts_with("struct ") => "an object".into(),
        _ => wanted.into(),
    }
}

pub(super) fn any_of(names: &[&str]) -> String {
    list(names, "or")
}

fn list(names: &[&str], last: &str) -> String {
    match names {
        [] => String::new(),
        [only] => format!("`{only}`"),
        [most @ .., end] => format!("`{}` {last} `{end}`", most.join("`, `")),
    }
}
