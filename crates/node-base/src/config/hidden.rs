//! A wrapper for settings that may contain a secret, such as an address with a password.
//!
//! Such values must never appear in a log, a response or an error. The wrapper's `Debug` output
//! hides the text, so a configuration can be printed safely.

use std::fmt;

/// Text that may contain a secret, such as an address or a header. It is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Hidden(String);

impl Hidden {
    /// Wraps a value.
    pub fn new(value: impl Into<String>) -> Self {
        Self(value.into())
    }

    /// The value. Only the code that needs it may call this.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Hidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}
