//! Explains why a value is not what is expected: where it is, what it is, and what it may be.

use std::fmt;

use serde::{
    Deserializer,
    de::{
        DeserializeOwned, Error, Expected, IntoDeserializer, Unexpected, Visitor,
        value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer},
    },
    forward_to_deserialize_any,
};
use serde_json::{Value, value::Index};

use super::shortened;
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
    serde_path_to_error::deserialize(Found { value, written, is_yaml }).map_err(|error| match error
        .path()
        .to_string()
        .as_str()
    {
        "." => format!("it{}", error.inner()),
        path => format!("`{}`{}", shortened(path.into(), FOUND_MAX), error.inner()),
    })
}

/// What is wrong at a position. The message follows the name of the position.
#[derive(Debug)]
struct Wrong(String);

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Wrong {}

impl Wrong {
    fn is(found: Unexpected<'_>, wanted: &str) -> Self {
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
            known => match meant(found, known).filter(|_| known.len() > LISTED_MAX) {
                Some(meant) => Self(format!(" is unknown; did you mean `{meant}`?")),
                None => Self(format!(" is unknown; there may be {}", list(known, "and"))),
            },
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

fn any_of(names: &[&str]) -> String {
    list(names, "or")
}

fn list(names: &[&str], last: &str) -> String {
    match names {
        [] => String::new(),
        [only] => format!("`{only}`"),
        [most @ .., end] => format!("`{}` {last} `{end}`", most.join("`, `")),
    }
}

/// The value that is deserialized.
#[derive(Clone, Copy)]
struct Found<'de> {
    value: &'de Value,
    written: &'de Value,
    is_yaml: bool,
}

impl<'de> Found<'de> {
    fn at(self, index: impl Index) -> Self {
        Self { value: &self.value[&index], written: &self.written[&index], ..self }
    }

    fn unexpected(self) -> Unexpected<'de> {
        match self.value {
            Value::Null => Unexpected::Unit,
            Value::Bool(found) => Unexpected::Bool(*found),
            Value::Number(found) => match (found.as_u64(), found.as_i64()) {
                (Some(found), _) => Unexpected::Unsigned(found),
                (_, Some(found)) => Unexpected::Signed(found),
                _ => Unexpected::Float(found.as_f64().unwrap_or(f64::NAN)),
            },
            Value::String(found) => Unexpected::Str(found),
            Value::Array(_) => Unexpected::Seq,
            Value::Object(_) => Unexpected::Map,
        }
    }
}

impl<'de> IntoDeserializer<'de, Wrong> for Found<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Found<'de> {
    type Error = Wrong;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wrong> {
        match (self.value, self.unexpected()) {
            (Value::Array(list), _) => {
                let mut items = SeqDeserializer::new((0..list.len()).map(|index| self.at(index)));
                let read = visitor.visit_seq(&mut items)?;
                items.end().map(|()| read)
            }
            (Value::Object(object), _) => {
                let fields = object.keys().map(|key| (key.as_str(), self.at(key)));
                visitor.visit_map(MapDeserializer::new(fields))
            }
            (_, Unexpected::Bool(found)) => visitor.visit_bool(found),
            (_, Unexpected::Unsigned(found)) => visitor.visit_u64(found),
            (_, Unexpected::Signed(found)) => visitor.visit_i64(found),
            (_, Unexpected::Float(found)) => visitor.visit_f64(found),
            (_, Unexpected::Str(found)) => visitor.visit_borrowed_str(found),
            _ => visitor.visit_unit(),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wrong> {
        match self.value {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Wrong> {
        match name.starts_with("$serde_json") {
            // JSON that is kept as text. Only the library itself can make that of a value.
            true => self.value.deserialize_newtype_struct(name, visitor).map_err(Wrong::custom),
            false => visitor.visit_newtype_struct(self),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Wrong> {
        match self.value {
            Value::String(found) => visitor.visit_enum(found.as_str().into_deserializer()),
            // A variant with fields.
            Value::Object(object) if object.len() == 1 => {
                let only = object.keys().map(|key| (key.as_str(), self.at(key)));
                visitor.visit_enum(MapAccessDeserializer::new(MapDeserializer::new(only)))
            }
            _ => Err(Wrong::is(self.unexpected(), &any_of(variants))),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Wrong> {
        match self.value {
            Value::Array(_) => Err(Wrong::is(Unexpected::Seq, "an object")),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wrong> {
        match self.value {
            Value::Bool(_) | Value::Number(_) if self.is_yaml => {
                let written = self.written.as_str().map(Into::into);
                visitor.visit_string(written.unwrap_or_else(|| self.value.to_string()))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wrong> {
        self.deserialize_string(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char bytes byte_buf unit unit_struct
        seq tuple tuple_struct map identifier ignored_any
    }
}
