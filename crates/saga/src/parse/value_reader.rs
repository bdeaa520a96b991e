//! Deserializes a JSON value, and records the position of the first error.
//!
//! The generic methods here are compiled for each field of each request type. They use `match`
//! instead of `map_err` and `?`, which would add generic functions for each field, too.

use std::{cell::Cell, marker::PhantomData};

use serde::{
    Deserializer,
    de::{
        DeserializeSeed, EnumAccess, Error as _, MapAccess, SeqAccess, Unexpected, VariantAccess,
        Visitor, value::StrDeserializer,
    },
    forward_to_deserialize_any,
};
use serde_json::{Map, Value, map::Keys, value::Index};

use super::found::{Wrong, any_of};

/// The part of the root value that could not be read.
#[derive(Clone, Copy)]
pub(super) struct ErrorPosition<'de> {
    pub value: &'de Value,
    /// Set if the value is only the name of a variant that needs content.
    pub variant: Option<&'de str>,
}

/// Deserializes one part of the root value.
#[derive(Clone, Copy)]
pub(super) struct ValueReader<'de> {
    pub value: &'de Value,
    /// The same value with its numbers as they were written; null if that is not known.
    pub written: &'de Value,
    pub is_yaml: bool,
    pub failed_at: &'de Cell<Option<ErrorPosition<'de>>>,
}

impl<'de> ValueReader<'de> {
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

    /// Records this value as the position of the error, unless a part of it has failed before.
    fn fail(self, variant: Option<&'de str>, wrong: Wrong) -> Wrong {
        let position = ErrorPosition { value: self.value, variant };
        self.failed_at.set(self.failed_at.get().or(Some(position)));
        wrong
    }

    fn read<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Wrong> {
        match seed.deserialize(self) {
            Ok(read) => Ok(read),
            Err(wrong) => Err(self.fail(None, wrong)),
        }
    }

    fn fields(self, object: &'de Map<String, Value>) -> Fields<'de> {
        Fields { object: self, keys: object.keys(), current: self }
    }

    fn variant(self, variants: &[&str]) -> Result<Variant<'de>, Wrong> {
        let only_key =
            |object: &'de Map<String, Value>| object.keys().next().filter(|_| object.len() == 1);
        match (self.value, self.value.as_object().and_then(only_key)) {
            (Value::String(name), _) => Ok(Variant { name, whole: self, content: None }),
            (_, Some(name)) => Ok(Variant { name, whole: self, content: Some(self.at(name)) }),
            _ => Err(Wrong::is(self.unexpected(), &any_of(variants))),
        }
    }
}

impl<'de> Deserializer<'de> for ValueReader<'de> {
    type Error = Wrong;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wrong> {
        match (self.value, self.unexpected()) {
            (Value::Array(_), _) => self.deserialize_seq(visitor),
            (Value::Object(object), _) => visitor.visit_map(self.fields(object)),
            (_, Unexpected::Bool(found)) => visitor.visit_bool(found),
            (_, Unexpected::Unsigned(found)) => visitor.visit_u64(found),
            (_, Unexpected::Signed(found)) => visitor.visit_i64(found),
            (_, Unexpected::Float(found)) => visitor.visit_f64(found),
            (_, Unexpected::Str(found)) => visitor.visit_borrowed_str(found),
            _ => visitor.visit_unit(),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Wrong> {
        let Value::Array(list) = self.value else {
            return Err(Wrong::invalid_type(self.unexpected(), &visitor));
        };
        let mut items = Items { list: self, length: list.len(), taken: 0 };
        match visitor.visit_seq(&mut items) {
            Ok(_) if items.taken < items.length => Err(items.too_many()),
            read => read,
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
        visitor.visit_enum(self.variant(variants)?)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Wrong> {
        match self.value {
            Value::Object(object) => visitor.visit_map(self.fields(object)),
            Value::Array(_) => Err(Wrong::is(Unexpected::Seq, "an object")),
            _ => Err(Wrong::invalid_type(self.unexpected(), &visitor)),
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
        tuple tuple_struct map identifier ignored_any
    }
}

/// The items of a list.
struct Items<'de> {
    list: ValueReader<'de>,
    length: usize,
    taken: usize,
}

impl<'de> Items<'de> {
    fn next_item(&mut self) -> Option<ValueReader<'de>> {
        let item = (self.taken < self.length).then(|| self.list.at(self.taken))?;
        self.taken += 1;
        Some(item)
    }

    fn too_many(&self) -> Wrong {
        let wanted = match self.taken {
            1 => "1 element in sequence".into(),
            taken => format!("{taken} elements in sequence"),
        };
        Wrong::invalid_length(self.length, &wanted.as_str())
    }
}

impl<'de> SeqAccess<'de> for Items<'de> {
    type Error = Wrong;

    fn next_element_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, Wrong>
    where
        S: DeserializeSeed<'de>,
    {
        let Some(item) = self.next_item() else { return Ok(None) };
        match seed.deserialize(item) {
            Ok(read) => Ok(Some(read)),
            Err(wrong) => Err(item.fail(None, wrong)),
        }
    }
}

/// The fields of an object.
struct Fields<'de> {
    object: ValueReader<'de>,
    keys: Keys<'de>,
    /// The value of the last key.
    current: ValueReader<'de>,
}

impl<'de> MapAccess<'de> for Fields<'de> {
    type Error = Wrong;

    fn next_key_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, Wrong>
    where
        S: DeserializeSeed<'de>,
    {
        let Some(key) = self.keys.next() else { return Ok(None) };
        self.current = self.object.at(key);
        match seed.deserialize(StrDeserializer::new(key)) {
            Ok(read) => Ok(Some(read)),
            Err(wrong) => Err(self.current.fail(None, wrong)),
        }
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Wrong> {
        self.current.read(seed)
    }
}

/// A variant of an enum: its name, or an object whose only key is its name.
struct Variant<'de> {
    name: &'de str,
    whole: ValueReader<'de>,
    content: Option<ValueReader<'de>>,
}

impl<'de> Variant<'de> {
    fn content(&self, wanted: &str) -> Result<ValueReader<'de>, Wrong> {
        self.content.ok_or_else(|| {
            self.whole.fail(Some(self.name), Wrong::invalid_type(Unexpected::UnitVariant, &wanted))
        })
    }

    fn visit<V: Visitor<'de>>(&self, wanted: &str, visitor: V) -> Result<V::Value, Wrong> {
        let content = self.content(wanted)?;
        match content.deserialize_any(visitor) {
            Ok(read) => Ok(read),
            Err(wrong) => Err(content.fail(None, wrong)),
        }
    }
}

impl<'de> EnumAccess<'de> for Variant<'de> {
    type Error = Wrong;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Wrong> {
        Ok((seed.deserialize(StrDeserializer::<Wrong>::new(self.name))?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'de> {
    type Error = Wrong;

    fn unit_variant(self) -> Result<(), Wrong> {
        self.content.map_or(Ok(()), |content| content.read(PhantomData::<()>))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Wrong> {
        self.content("newtype variant")?.read(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Wrong> {
        self.visit("tuple variant", visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Wrong> {
        self.visit("struct variant", visitor)
    }
}
