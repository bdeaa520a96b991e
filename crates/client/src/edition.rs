//! The defaults that an edition chooses. No other code compares editions.

use std::time::Duration;

use crate::wire::OnExhausted;

/// The defaults of a client and of a saga. Each reads only its own.
#[derive(Clone, Copy)]
#[cfg_attr(not(feature = "worker"), allow(dead_code))]
pub(crate) struct Edition {
    /// False for a program that names no edition.
    pub is_named: bool,

    pub has_literal_strings: bool,
    pub starts_without_node: bool,
    pub remove_rows_after: Option<Duration>,

    /// The node applies this default, so it is not written into a definition.
    pub on_exhausted: OnExhausted,
    pub has_uuid_keys: bool,
}

impl Edition {
    pub const NONE: Self = Self {
        is_named: false,
        has_literal_strings: false,
        starts_without_node: false,
        remove_rows_after: None,
        on_exhausted: OnExhausted::Abort,
        has_uuid_keys: false,
    };

    pub fn of(year: Option<u16>) -> Result<Self, String> {
        match year {
            None => Ok(Self::NONE),
            Some(2027) => Ok(Self {
                is_named: true,
                has_literal_strings: true,
                starts_without_node: true,
                remove_rows_after: Some(Duration::from_hours(3 * 24)),
                on_exhausted: OnExhausted::Pause,
                has_uuid_keys: true,
            }),
            Some(year) => {
                Err(format!("the edition {year} is unknown: use 2027, or upgrade this crate"))
            }
        }
    }
}
