//! One entry of the table of codes.

use super::passing;

/// A stable code and what it means.
#[derive(Clone, Copy, Debug)]
pub struct Code {
    /// The code.
    pub name: &'static str,
    /// The HTTP status.
    pub status: u16,
    /// The meaning of the code in a few words.
    pub title: &'static str,
    /// What causes it.
    pub cause: &'static str,
    /// What to do.
    pub cure: &'static str,
}

impl Code {
    /// Whether the same request may succeed later, unless the answer itself says otherwise.
    pub fn retryable(&self) -> bool {
        passing::PASSING.contains(&self.name) || self.status == 503
    }
}
