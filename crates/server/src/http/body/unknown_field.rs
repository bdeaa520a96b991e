//! Explains an unknown field of an object whose fields come from two types. The reader of either
//! type would list only its own.

use handfast_node::nearest::nearest;
use serde::{
    Deserializer,
    de::{DeserializeOwned, Error as _, Visitor, value::Error},
    forward_to_deserialize_any,
};

/// The longest name that a message repeats, in characters.
const NAME_CHARS_MAX: usize = 100;

/// The fields of two structs.
pub(crate) fn fields_of<Base: DeserializeOwned, Extra: DeserializeOwned>() -> Vec<&'static str> {
    let mut names = Vec::new();
    let _ = Base::deserialize(FieldCollector(&mut names));
    let _ = Extra::deserialize(FieldCollector(&mut names));
    names
}

/// The message for a field that is not among `known`. `prefix` is the path to it, as `filter.`.
pub(crate) fn explain_unknown(prefix: &str, name: &str, known: &[&str]) -> Option<String> {
    let (last, others) = known.split_last().filter(|_| !known.contains(&name))?;
    let all = format!("`{}` and `{last}`", others.join("`, `"));
    let path = format!("{prefix}{name:.NAME_CHARS_MAX$}");
    let with_unit = known.iter().copied().find(|field| field.strip_suffix("_ms") == Some(name));
    Some(match with_unit.or_else(|| nearest(name, known.iter().copied())) {
        Some(meant) => format!("`{path}` is unknown; did you mean `{meant}`? There may be {all}"),
        None => format!("`{path}` is unknown; there may be {all}"),
    })
}

/// Notes the fields for which a struct asks, and then fails.
struct FieldCollector<'a>(&'a mut Vec<&'static str>);

impl<'de> Deserializer<'de> for FieldCollector<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("there is no value"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.extend(fields);
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}
