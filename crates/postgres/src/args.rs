//! Parameters with their types, so that a statement needs neither a name nor a second round trip.

use handfast_core::share::Blocks;
use tokio_postgres::types::{ToSql, Type};

/// A parameter of a statement.
pub(crate) type Arg<'a> = (&'a (dyn ToSql + Sync), Type);

/// A value whose type in PostgreSQL is known.
///
/// Text from users travels as bytes: it may hold NUL, and the database may have any encoding.
pub(crate) trait Typed: ToSql + Sync {
    const TYPE: Type;
}

/// The parameter with this value.
pub(crate) fn arg<T: Typed>(value: &T) -> Arg<'_> {
    (value, T::TYPE)
}

macro_rules! typed {
    ($($rust:ty: $one:ident, $many:ident;)*) => {$(
        impl Typed for $rust { const TYPE: Type = Type::$one; }
        impl Typed for Option<$rust> { const TYPE: Type = Type::$one; }
        impl Typed for Vec<$rust> { const TYPE: Type = Type::$many; }
        impl Typed for Vec<Option<$rust>> { const TYPE: Type = Type::$many; }
    )*};
}

typed! {
    bool: BOOL, BOOL_ARRAY;
    i16: INT2, INT2_ARRAY;
    i32: INT4, INT4_ARRAY;
    i64: INT8, INT8_ARRAY;
    &[u8]: BYTEA, BYTEA_ARRAY;
    Vec<u8>: BYTEA, BYTEA_ARRAY;
    &str: TEXT, TEXT_ARRAY;
    String: TEXT, TEXT_ARRAY;
}

/// A number for a comparison or a limit: the highest `bigint` stands for all above it.
pub(crate) fn capped(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// Blocks as the text of a `bit(256)`.
pub(crate) fn bits(blocks: Blocks) -> String {
    (0..=u8::MAX).map(|block| if blocks.contains(block) { '1' } else { '0' }).collect()
}

/// The reverse of [`bits`].
pub(crate) fn blocks(bits: &str) -> Blocks {
    (0..=u8::MAX)
        .zip(bits.bytes())
        .filter(|(_, bit)| *bit == b'1')
        .map(|(block, _)| block)
        .collect()
}

/// `$first, …`, for `count` parameters.
pub(crate) fn placeholders(first: usize, count: usize) -> String {
    (first..first + count).map(|number| format!("${number}")).collect::<Vec<_>>().join(", ")
}

/// A random number for an id.
pub(crate) fn random() -> u64 {
    getrandom::u64().expect("the system has random numbers")
}
