//! The first forms of types that have since gained fields.
//!
//! Programs write these structs with all of their fields, so they cannot get another. Each has a
//! `#[non_exhaustive]` successor with all fields, which the node uses. Only released functions take
//! and return the types here, and they convert at once. **Add nothing to this module.**

#![allow(missing_docs, reason = "each type names its successor, which explains the fields")]

/// Converts between a first form and its successor, whose further fields are listed after `and`.
/// The list must be complete, so that a new field is not dropped unnoticed.
macro_rules! convert {
    ($first:ident <=> $successor:ident { $($field:ident),* } and { $($further:ident),* }) => {
        impl From<$first> for $successor {
            fn from($first { $($field),* }: $first) -> Self {
                Self { $($field: $field.into(),)* $($further: Default::default()),* }
            }
        }

        impl From<$successor> for $first {
            fn from($successor { $($field,)* $($further: _),* }: $successor) -> Self {
                Self { $($field: $field.into()),* }
            }
        }
    };
}

mod further_fields;
mod lists;
mod receipt;
mod sagas;
mod transactions;

pub use self::{further_fields::*, lists::*, receipt::*, sagas::*, transactions::*};
