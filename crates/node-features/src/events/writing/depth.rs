//! Checks that common JSON parsers can read the data of an event, before it is appended.
//!
//! The data is stored and returned as it was written. So one event that is nested too deeply, or
//! has an impossible number, would break every reader of its page for good. The check parses the
//! JSON without building any values.

use std::fmt;

use serde::{
    Deserializer,
    de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor},
};

/// Most levels of objects and lists in an event. Common parsers read 128, and a page has some
/// itself.
const LEVELS_MAX: usize = 100;

/// Checks JSON that is stored as it was written, and so is never read here again. Half of a pair of
/// surrogates, a number that no floating-point number can hold, and very many levels are allowed by
/// the grammar, but readers fail at them.
///
/// # Errors
/// What readers could not read.
pub(crate) fn check_readable(json: &str) -> Result<(), String> {
    let mut json = serde_json::Deserializer::from_str(json);
    Levels(LEVELS_MAX).deserialize(&mut json).map_err(|why| format!("cannot be read back: {why}"))
}

/// Whether JSON is too short, or has too few brackets, to have too many levels.
pub(crate) fn is_shallow(json: &str) -> bool {
    json.len() <= 2 * LEVELS_MAX
        || json.bytes().filter(|byte| matches!(byte, b'[' | b'{')).count() <= LEVELS_MAX
}

/// Reads a value, and keeps nothing of it. It holds how many levels are left.
#[derive(Clone, Copy)]
struct Levels(usize);

impl Levels {
    fn enter<E: Error>(self) -> Result<Self, E> {
        let left = self.0.checked_sub(1).map(Self);
        left.ok_or_else(|| E::custom(format!("it has more than {LEVELS_MAX} levels")))
    }
}

impl<'de> DeserializeSeed<'de> for Levels {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Levels {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let inner = self.enter()?;
        while list.next_element_seed(inner)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let inner = self.enter()?;
        while fields.next_entry_seed(inner, inner)?.is_some() {}
        Ok(())
    }
}
