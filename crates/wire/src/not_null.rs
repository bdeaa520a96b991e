//! Optional fields of requests that must not be null.

use serde::{Deserialize, Deserializer, de::Error};

/// For fields in which it would be harmful to treat null like an absent field: it would switch a
/// check off, create a step that cannot be undone, or run a request twice. In all other fields null
/// means the default.
pub(super) fn not_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    let why = "null is no value of it: leave the field out, or give it one";
    Option::deserialize(from)?.map(Some).ok_or_else(|| D::Error::custom(why))
}
